package partition

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
)

func TestFillRatio(t *testing.T) {
	held := queue.Counters{Messages: 2, Bytes: 80}
	for o, want := range map[queue.QueueOptions]float64{
		{MaxBytes: 800}:                 0.1,
		{MaxBytes: 800, MaxMessages: 4}: 0.5,
		{MaxBytes: 100}:                 1,
		{MaxBytes: 100, Overflow: queue.OverflowDropOldest}: 0,
	} {
		require.Equal(t, want, FillRatio(o, held), "%+v", o)
	}
}

func TestFillNamesItsCause(t *testing.T) {
	const many = 1 << 40
	name := strings.Repeat("g", queue.MaxNameBytes)
	groups := func(c queue.GroupCounters) []queue.GroupInfo {
		return []queue.GroupInfo{{Name: "done"}, {Name: name, Counters: c}}
	}
	for want, c := range map[string]struct {
		mode    queue.Mode
		delayed uint64
		groups  []queue.GroupInfo
	}{
		"has no group": {},
		"being freed":  {groups: groups(queue.GroupCounters{})},
		"log mode":     {mode: queue.ModeLog, groups: groups(queue.GroupCounters{Dead: 1})},
		"with a delay": {delayed: many, groups: groups(queue.GroupCounters{Unfinished: many})},
		name + " has":  {groups: groups(queue.GroupCounters{Dead: many, Unfinished: 1})},
		name + " is":   {groups: groups(queue.GroupCounters{Dead: 1, Unfinished: many})},
	} {
		text := explainFill(queue.Meta{
			Options:  queue.QueueOptions{Mode: c.mode, MaxMessages: 1 << 63, MaxBytes: 1 << 63},
			Counters: queue.Counters{Messages: many, Bytes: many, Delayed: c.delayed},
		}, c.groups)
		require.Contains(t, text, want)
		const rest = 80 // of a result, as JSON
		require.Less(t, (len(text)+rest)*queue.MaxBatchMessages, 4<<20, "a refused batch fits one answer: %s", text)
	}
}
