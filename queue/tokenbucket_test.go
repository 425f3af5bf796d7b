package queue_test

import (
	"math"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/queuetest"
)

const bucketsBegin = queue.Stamp(1_000_000)

func machineForBuckets(t *testing.T, level uint32) *queuetest.Machine {
	m := queuetest.New(t)
	var c queue.GroupConfig
	c.EnsureDefaults()
	m.Do(&queue.Retention{Stamp: bucketsBegin, FormatLevel: level, Binding: true})
	m.Do(&queue.Group{Stamp: bucketsBegin, Op: queue.GroupCreate, OperationID: 1, Name: "g", FirstHome: 1, Config: c})
	return m
}

func TestTokenBucketsNeedTheirLevelAndEpoch(t *testing.T) {
	save := &queue.Expire{Stamp: bucketsBegin, Group: 1, Epoch: 2, Buckets: []queue.TokenBucket{{Version: 1}}}
	require.Equal(t, code.InvalidArgument, machineForBuckets(t, queue.LevelLimits).Do(save).Code)
	require.Equal(t, code.StaleOwner, machineForBuckets(t, queue.LevelKeep).Do(save).Code)
}

func TestTokenBucketsKeepTheHighestVersionUntilItsEnd(t *testing.T) {
	skipIfShort(t)
	m, now := machineForBuckets(t, queue.LevelKeep), bucketsBegin
	want := map[uint64]queue.TokenBucket{}
	steps := rapid.SliceOfN(rapid.Uint64Range(0, 5), 5, 5)
	for i := range 1000 {
		n := steps.Example(i)
		now += queue.Stamp(n[0])
		b := queue.TokenBucket{Hash: n[1], Version: 1 + n[2], End: now + queue.Stamp(3*n[3])}
		b.HeldUntil = b.End * queue.Stamp(n[4]%2)
		save := &queue.Expire{Stamp: now, Group: 1, Epoch: 1, Buckets: []queue.TokenBucket{b}}
		require.Equal(t, code.OK, m.Do(save).Code)
		for hash := range uint64(6) {
			if hash == b.Hash && b.Version > want[hash].Version {
				want[hash] = b
			} else if want[hash].End <= now {
				want[hash] = queue.TokenBucket{Hash: hash}
			}
			got, err := m.TokenBucket(1, hash)
			require.NoError(t, err)
			require.Equal(t, want[hash], got)
		}
		require.NoError(t, m.Check())
	}
	m.RequireSame()
}

func TestKeyBucketsAreListedInPages(t *testing.T) {
	m := machineForBuckets(t, queue.LevelKeep)
	var all []queue.TokenBucket
	for _, hash := range []uint64{0, 1, 7, math.MaxUint64} {
		all = append(all, queue.TokenBucket{Hash: hash, Version: 1, End: bucketsBegin + 9, HeldUntil: bucketsBegin + 5})
	}
	require.Equal(t, code.OK, m.Do(&queue.Expire{Stamp: bucketsBegin, Group: 1, Epoch: 1, Buckets: all}).Code)
	for after, want := range map[uint64][]queue.TokenBucket{0: all[1:3], 1: all[2:], 8: all[3:], math.MaxUint64: {}} {
		got, err := m.KeyBuckets(1, after, 2)
		require.NoError(t, err)
		require.Equal(t, want, got, "after %d", after)
	}
	other, err := m.KeyBuckets(2, 0, 2)
	require.NoError(t, err)
	require.Empty(t, other)
}

func TestHousekeepingRemovesTokenBuckets(t *testing.T) {
	for _, deleted := range []bool{false, true} {
		m := machineForBuckets(t, queue.LevelKeep)
		for page := range uint64(3) {
			save := &queue.Expire{Stamp: bucketsBegin, Group: 1, Epoch: 1}
			for i := range uint64(1000) {
				save.Buckets = append(save.Buckets,
					queue.TokenBucket{Hash: 1000*page + i, Version: 1, End: bucketsBegin + 9, HeldUntil: bucketsBegin})
			}
			require.Equal(t, code.OK, m.Do(save).Code)
		}
		require.EqualValues(t, 3000*64, m.Usage().Charged())
		if deleted {
			m.Do(&queue.Group{Stamp: bucketsBegin, Op: queue.GroupDelete, OperationID: 2, ID: 1, ExpectedEpoch: 1})
		}
		has, err := m.HasKeyBuckets(1)
		require.NoError(t, err)
		require.Equal(t, !deleted, has)
		require.NoError(t, m.Check())
		for range 3 {
			due, err := m.TokenBucketsEnd()
			require.NoError(t, err)
			chores, err := m.Chores(due, 0)
			require.NoError(t, err)
			require.True(t, chores.Sweep)
			m.Do(&queue.Retention{Stamp: due})
		}
		due, err := m.TokenBucketsEnd()
		require.NoError(t, err)
		require.Zero(t, due)
		require.Zero(t, m.Usage().Charged())
		require.NoError(t, m.Check())
	}
}
