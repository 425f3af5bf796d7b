package main

import (
	"maps"
	"slices"
	"strconv"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
)

// labelTable lists labels by key. Both columns are quoted, because a label may hold blanks and line ends.
func labelTable(labels map[string]string) *cli.Table {
	t := cli.NewTable("LABEL", "VALUE")
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		t.AddRow(strconv.Quote(key), strconv.Quote(labels[key]))
	}
	return t
}
