// Under the race detector, Pebble checks its own invariants: one iterator in ten, chosen at random, then copies every
// pair that it reads. A count of allocations would measure that chance, so this file is built without the detector.

//go:build !race

package queue_test

import (
	"runtime"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
)

func TestCheckSnapshotDoesNotAllocatePerMessage(t *testing.T) {
	const messages = 50_000
	s := largeState(t, messages)
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	require.NoError(t, queue.CheckSnapshot(s, func(int) error { return nil }))
	runtime.ReadMemStats(&after)
	require.Less(t, after.Mallocs-before.Mallocs, uint64(messages/2))
}
