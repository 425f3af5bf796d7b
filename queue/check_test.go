package queue_test

import (
	"bytes"
	"context"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/queuetest"
	"github.com/tierq/tierq/queue/store"
)

func checkKeys(h *store.Shard) error {
	s := h.Snapshot()
	defer s.Close()
	return queue.CheckSnapshot(s, nil)
}

// variedState returns a state with keys of every kind but an import's, and its pairs.
func variedState(t testing.TB) (*queuetest.Machine, []statePair) {
	m := queuetest.New(t)
	m.Do(&queue.Retention{Stamp: t0, FormatLevel: queue.LevelLife, Binding: true})
	x := &randomizer{Rand: rand.New(rand.NewPCG(1, 3)), m: m, now: t0, small: true}
	for range 2000 {
		m.Do(x.command())
		own, pairs := statePairs(t, m)
		kinds := slices.CompactFunc(slices.Clone(pairs), func(a, b statePair) bool { return a.key[0] == b.key[0] })
		if len(kinds) == 18 {
			m.Store.Sync() // a walk is then spared the overwritten versions
			return m, append(pairs, statePair{[]byte{1}, own})
		}
	}
	t.Fatal("no state had all kinds of keys")
	return nil, nil
}

// checkReplaced checks the state in which a pair is replaced by others, and puts the pair back.
func checkReplaced(t *testing.T, h *store.Shard, old statePair, others ...statePair) error {
	swap := func(out, in []statePair) {
		b := h.NewBatch()
		for _, p := range out {
			b.Delete(p.key)
		}
		for _, p := range in {
			b.Set(p.key, p.value)
		}
		require.NoError(t, h.Commit(b))
	}
	swap([]statePair{old}, others)
	defer swap(others, []statePair{old})
	err := checkKeys(h)
	if err != nil {
		require.ErrorIs(t, err, queue.ErrCorrupt)
		require.EqualError(t, checkKeys(h), err.Error())
	}
	return err
}

func TestCheckSnapshotNamesTheCountersThatDiffer(t *testing.T) {
	m := queuetest.New(t)
	m.Do(publish(t0, "body"))
	_, pairs := statePairs(t, m)
	require.EqualError(t, checkReplaced(t, m.Shard(), pairs[0]),
		"queue: corrupt state: invariant 1: messages: 1 counted, 0 found; bytes: 4 counted, 0 found")
}

func TestCheckSnapshotFindsWrongKeys(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	m, pairs := variedState(t)
	h := m.Shard()
	for i, p := range pairs {
		if i >= 5 && pairs[i-5].key[0] == p.key[0] {
			continue // five of each kind
		}
		name := queue.DescribeKey(p.key)
		missing := checkReplaced(t, h, p)
		switch strings.Fields(name)[0] {
		case "group", "group-name", "unseen", "gone", "done": // a state can be sound without such a key
		default:
			require.Error(t, missing, "without %s", name)
			moved := bytes.Clone(p.key)
			moved[max(len(moved)-5, 0)] ^= 0x40
			require.Error(t, checkReplaced(t, h, p, statePair{moved, p.value}), "%s moved", name)
			require.Error(t, checkReplaced(t, h, p, statePair{p.key[:1], nil}), "%s cut short", name)
		}
	}
	require.NoError(t, checkKeys(h))
}

// Any value gives a violation or none, and never a panic or a walk over 2^64 addresses.
func TestCheckSnapshotOfWrongValues(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	m, pairs := variedState(t)
	huge := append(bytes.Repeat([]byte{0xff}, 9), 1)
	found := 0
	for _, p := range slices.CompactFunc(pairs, func(a, b statePair) bool { return a.key[0] == b.key[0] }) {
		for i := range min(len(p.value), fewerIfShort(60)) {
			for _, with := range [][]byte{{p.value[i] ^ 1}, huge, huge[3:]} {
				value := slices.Concat(p.value[:i], with, p.value[i+1:])
				if checkReplaced(t, m.Shard(), p, statePair{p.key, value}) != nil {
					found++
				}
			}
		}
	}
	require.Greater(t, found, 100)
}

// largeState returns a snapshot of this many unfinished messages, after 1,000 recoveries. It is closed with the test.
func largeState(t *testing.T, messages int) *store.Snapshot {
	t.Helper()
	m := queuetest.New(t)
	m.Do(&queue.Group{Stamp: t0, Op: queue.GroupCreate, Name: "g", OperationID: 1, Config: config(""), FirstHome: 1})
	for range messages / 100 {
		m.Do(&queue.Enqueue{Stamp: t0, Publishes: []queue.Publish{{Messages: make([]queue.Message, 100)}}})
	}
	for i := range uint64(1000) {
		m.Do(&queue.Retention{Stamp: t0, Recover: &queue.Recovery{Expected: i}})
	}
	require.EqualValues(t, messages, m.Groups()[0].Counters.Unfinished)
	require.EqualValues(t, messages+1000<<20, m.Meta().Last)
	m.Store.Sync()
	s := m.Shard().Snapshot()
	t.Cleanup(func() { require.NoError(t, s.Close()) })
	return s
}

func TestCheckSnapshotOfALargeState(t *testing.T) {
	skipIfShort(t)
	s := largeState(t, 50_000)
	size, read := 0, 0
	require.NoError(t, s.Each(func(key, value []byte) error { size += len(key) + len(value); return nil }))
	require.NoError(t, queue.CheckSnapshot(s, func(n int) error { read += n; return nil }))
	require.InEpsilon(t, size, read, 0.01)
	require.Equal(t, context.Canceled, queue.CheckSnapshot(s, func(int) error { return context.Canceled }))
}

func TestVerifyPairOfAMessageAllocatesNothing(t *testing.T) {
	m := queuetest.New(t)
	c := publish(t0, "body")
	c.Publishes[0].Messages[0].Headers = []queue.Header{{Name: "name", Value: []byte("value")}}
	m.Do(c)
	_, pairs := statePairs(t, m)
	require.Equal(t, "message @1", queue.DescribeKey(pairs[0].key))
	require.Zero(t, testing.AllocsPerRun(100, func() { _ = queue.VerifyPair(pairs[0].key, pairs[0].value) }))
}
