package node

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestGarbageShrinksToHalfOfALargeHeap(t *testing.T) {
	for liveMiB, want := range map[uint64]int{0: 100, 96: 100, 128: 70, 192: 50, 1 << 20: 50} {
		require.Equal(t, want, garbagePercent(liveMiB<<20))
	}
}

func TestFloorAddsGarbageOnlyToASmallHeap(t *testing.T) {
	for liveMiB, want := range map[uint64]float64{0: 48, 10: 58, 48: 96, 96: 96, 192: 96, 1000: 500} {
		heap := liveMiB<<20 + floorBytes
		require.InEpsilon(t, want, float64(heap>>20)*float64(percentAbove(floorBytes, heap))/100, 0.1, liveMiB)
	}
	require.Equal(t, 50, percentAbove(0, 1<<30))
}

func TestColdFleetMayPileUpMoreGarbage(t *testing.T) {
	for heapMiB, want := range map[uint64]int{0: 200, 128: 200, 256: 100, 512: 50} {
		require.Equal(t, want, coldPercent(heapMiB<<20))
	}
}
