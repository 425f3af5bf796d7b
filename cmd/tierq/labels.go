package main

import (
	"maps"
	"slices"
	"strconv"
)

// labelTable lists labels by key. Both columns are quoted, because a label may hold blanks and line ends.
func labelTable(labels map[string]string) *table {
	t := newTable("LABEL", "VALUE")
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		t.add(strconv.Quote(key), strconv.Quote(labels[key]))
	}
	return t
}
