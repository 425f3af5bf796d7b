package store

import (
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
)

// One batch in disorder must leave what its writes leave one by one, also if keys repeat or begin with each other.
func TestSortedBatchKeepsTheLastWriteOfEachKey(t *testing.T) {
	random, s := rand.New(rand.NewPCG(1, 0)), openMem(t)
	whole, single := shard(t, s, 1), shard(t, s, 2)
	stems := []string{"a", "a\x00", "b", "b0123456789abcdef", "b0123456789abcdef\x00", "\xff"}
	for round := range 40 {
		b, ranged := whole.NewIndexedBatch(), round%4 == 3
		for i := range 200 {
			key := []byte(stems[random.IntN(len(stems))] + []string{"", "\x00", "x", "y", "xy"}[random.IntN(5)])
			one, deletes := single.NewBatch(), random.IntN(3) == 0
			for _, to := range []*Batch{b, one} {
				switch {
				case ranged && i == 190:
					to.DeleteRange([]byte("a"), []byte("c"))
				case deletes:
					to.Delete(key)
				default:
					to.Set(key, fmt.Append(nil, round, i))
				}
			}
			require.NoError(t, single.Commit(one))
		}
		require.Equal(t, !ranged, b.disorder.worthSorting(b.Bytes()))
		require.NoError(t, whole.Commit(b))
		require.Equal(t, dump(t, single), dump(t, whole))
	}
}

func TestLargeOrOrderlyBatchesAreNotSorted(t *testing.T) {
	h := shard(t, openMem(t), 1)
	orderly, large := h.NewBatch(), h.NewBatch()
	defer orderly.Close()
	defer large.Close()
	for i := range 100 {
		orderly.Set([]byte{1, byte(i)}, nil)
		large.Set([]byte{1, byte(100 - i)}, make([]byte, 2*descentBytes))
	}
	require.False(t, orderly.disorder.worthSorting(orderly.Bytes()))
	require.False(t, large.disorder.worthSorting(large.Bytes()))
}
