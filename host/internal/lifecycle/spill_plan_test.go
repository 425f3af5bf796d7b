package lifecycle

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/wal"
)

func TestBodiesAreDueAfterOneToTwoPeriods(t *testing.T) {
	var age bodyAge
	began := time.Now()
	for second := uint64(1); second <= 300; second++ { // Each second has the entry of that index.
		due := age.dueIndex(began.Add(time.Duration(second)*time.Second), time.Minute, second)
		require.True(t, due == 0 || second-due >= 60, second)
		require.Less(t, second-due, uint64(121))
	}
}

func TestSpillTarget(t *testing.T) {
	const mib = 1 << 20
	backlog := wal.Retention{Bytes: 500 * mib, CompactedBytes: 400 * mib, CompactedTo: 90}
	for name, c := range map[string]struct {
		spillCase
		upTo uint64
		due  bool
	}{
		"a few young bodies wait":   {spillCase{Retention: wal.Retention{Bytes: 1000}}, 0, false},
		"a few old bodies move":     {spillCase{Retention: wal.Retention{Bytes: 1000}, aged: 7}, 7, true},
		"a young backlog stays":     {spillCase{Retention: backlog, running: true, storedBytes: 450 * mib}, 0, true},
		"stragglers move":           {spillCase{Retention: backlog, running: true, storedBytes: mib}, 90, true},
		"the size is not known":     {spillCase{Retention: backlog}, 0, true},
		"space is short":            {spillCase{Retention: backlog, overLimit: true, aged: 7}, 90, true},
		"a cold replica keeps none": {spillCase{unwanted: true}, spillAll, true},
	} {
		upTo, due := c.target()
		require.Equal(t, c.upTo, upTo, name)
		require.Equal(t, c.due, due, name)
	}
}
