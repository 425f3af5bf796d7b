package cold

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/peer"
)

func noteOf(shard, applied, dueMs uint64) Note {
	return Note{ShardReport: peer.ShardReport{Shard: shard, Cold: true, Applied: applied, DueMs: dueMs}}
}

func TestRecallYieldsToWhatTheProcessKnows(t *testing.T) {
	table := NewTable()
	table.Put(noteOf(2, 20, 0), 0, 0)
	require.True(t, table.Drop(3))
	require.False(t, table.Drop(3), "that was known")
	for shard := uint64(2); shard <= 4; shard++ {
		table.Recall(noteOf(shard, 1, 0))
	}
	for shard, want := range map[uint64]Note{
		2: noteOf(2, 20, 0), 3: {ShardReport: peer.ShardReport{Shard: 3}}, 4: noteOf(4, 1, 0),
	} {
		got, known := table.Get(shard)
		require.True(t, known)
		require.Equal(t, want, got)
	}
}

func TestPagesHaveTheLatestChangeOfEachShard(t *testing.T) {
	table := NewTable()
	for shard := uint64(2); shard <= 5; shard++ {
		table.Put(noteOf(shard, 1, 0), 0, 0)
	}
	table.Put(noteOf(2, 9, 0), 0, 0)
	table.Drop(3)
	table.Forget(4)

	changes, to, more := table.Page(0, 0)
	require.True(t, len(changes) == 0 && to == 0 && more)
	changes, to, more = table.Page(0, 2)
	require.Equal(t, []peer.ShardReport{noteOf(5, 1, 0).ShardReport, noteOf(2, 9, 0).ShardReport}, changes)
	require.True(t, more)
	changes, to, more = table.Page(to, 1)
	require.Equal(t, []peer.ShardReport{{Shard: 3}}, changes)
	require.False(t, more)
	changes, last, more := table.Page(to, 1)
	require.True(t, len(changes) == 0 && last == to && !more)
}

func TestAlarmsRingOnceAndInOrder(t *testing.T) {
	table := NewTable()
	rings := func(now uint64) (got [][2]uint64) {
		for shard, due, ok := table.Ring(now); ok; shard, due, ok = table.Ring(now) {
			got = append(got, [2]uint64{shard, due})
		}
		return got
	}
	for shard, due := range map[uint64]uint64{2: 300, 3: 100, 4: 100, 5: 0, 6: 50, 7: 50, 8: 50} {
		table.Put(noteOf(shard, 1, due), 0, 0)
	}
	table.Put(noteOf(6, 2, 0), 0, 0)
	table.Drop(7)
	table.Forget(8)
	table.SetAlarm(9, 10, 10) // has no note
	require.Empty(t, rings(99))
	require.Equal(t, [][2]uint64{{3, 100}, {4, 100}}, rings(100))
	table.SetAlarm(3, 200, 100)
	table.SetAlarm(2, 400, 300)
	require.Equal(t, [][2]uint64{{3, 100}}, rings(399))
	require.Equal(t, [][2]uint64{{2, 300}}, rings(1000))
}

func TestEarlyWakesDoublePatience(t *testing.T) {
	table := NewTable()
	require.EqualValues(t, 1, table.Patience(2))
	for _, want := range []time.Duration{2, 4, 8, 16, 16} {
		table.Put(noteOf(2, 1, 0), time.Hour, time.Minute)
		require.Equal(t, time.Second, table.Woke(2, time.Hour+time.Second))
		require.Equal(t, want, table.Patience(2))
	}
	table.Put(noteOf(2, 1, 0), time.Hour, time.Minute)
	table.Woke(2, time.Hour+time.Minute)
	require.EqualValues(t, 1, table.Patience(2))
}

func TestWakeWaitsForReaders(t *testing.T) {
	table := NewTable()
	table.Pin(2)() // has no note
	table.Put(noteOf(2, 1, 0), 0, 0)
	unpin, woken := table.Pin(2), make(chan struct{})
	reading := &table.entries[2].reading
	go func() { table.Woke(2, 0); close(woken) }()
	require.Eventually(t, func() bool {
		free := reading.TryRLock()
		if free {
			reading.RUnlock()
		}
		return !free
	}, time.Minute, time.Millisecond, "the wake waits")
	_, known := table.Get(2)
	require.True(t, known, "the reader still gets the table's lock")
	select {
	case <-woken:
		t.Fatal("the wake has not waited")
	default:
	}
	unpin()
	<-woken
}

func TestBacklogTakesTurns(t *testing.T) {
	table := NewTable()
	for _, shard := range []uint64{9, 2, 5, 5, 6, 7, 8} {
		table.Postpone(shard)
	}
	table.Woke(6, 0)
	table.Put(noteOf(7, 1, 0), 0, 0)
	table.Forget(8)
	require.Equal(t, 3, table.Behind())
	var order []uint64
	for shard, ok := table.Next(2); ok; shard, ok = table.Next(shard) {
		order = append(order, shard)
	}
	require.Equal(t, []uint64{5, 9, 2}, order)
	require.Zero(t, table.Behind())
}
