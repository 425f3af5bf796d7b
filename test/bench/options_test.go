package main

import (
	"io"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestBadFlagsNameTheFlag(t *testing.T) {
	for flags, want := range map[string]string{
		"-rounds=0":          "-rounds is 0: it must be from 1 to 100",
		"-fill=-1":           "-fill is -1",
		"-crowd=0s":          "-crowd is 0s",
		"-rate=5 -clients=0": "set -clients",
		"-old=/no/tierq":     "-old: ",
		"-rows=nothing":      `-rows: no row of this run matches "nothing"`,
		"-only=kafka":        `-only: "kafka" is none of tierq, 2+1, http2, 1gib, old, nats, rabbit, redis, engine, floor`,
		"-rows=48 queues":    `"queues" is not a flag`,
	} {
		require.ErrorContains(t, run(t.Context(), strings.Fields(flags)), want)
	}
}

func TestChooseRows(t *testing.T) {
	const fill, backlog = "1 KiB over a fill of 2 GiB", "consuming a backlog of 2 GiB, 1 KiB"
	const largeFill, largeBacklog = "64 KiB over a fill of 2 GiB", "consuming a backlog of 2 GiB, 64 KiB"
	for flag, want := range map[string][]string{
		"-rows=backlog,crowd":      {fill, backlog, largeFill, largeBacklog, "1,000 clients, highest rate"},
		"-rows=consuming":          {fill, backlog, largeFill, largeBacklog},
		"-rows=publish, 48,fill":   {"publish, 48 queues", fill, largeFill},
		"-rows=10,000/s,1 synchro": {"publish, 1 synchronous producer", "the same at 10,000/s, due to handled"},
		"-rows=drain: three,idle":  {"send: three priorities", "drain: three priorities", idleRow.name},
		"-rate=3000":               {"1,000 clients at 3,000/s"},
	} {
		o, err := parseOptions([]string{flag}, io.Discard)
		require.NoError(t, err)
		rows, err := chooseRows(o)
		require.NoError(t, err)
		var names []string
		for _, r := range rows {
			names = append(names, r.name)
		}
		require.Equal(t, want, names, flag)
	}
}
