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
