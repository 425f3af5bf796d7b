package peer

import (
	"sync"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/queue/code"
)

// coldList is a Cold whose changes are numbered by their places.
type coldList struct {
	mu      sync.Mutex
	changes []ShardReport
	changed int
}

// coldShards returns a list with the cold shards from 2 on.
func coldShards(n int) *coldList {
	c := &coldList{}
	for i := range uint64(n) {
		c.add(ShardReport{Shard: i + 2, Replica: 1, Applied: i, DueMs: 5, Cold: true})
	}
	return c
}

func (c *coldList) add(s ShardReport) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.changes = append(c.changes, s)
}

func (c *coldList) Page(after uint64, limit int) ([]ShardReport, uint64, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	to := min(int(after)+limit, len(c.changes))
	return c.changes[after:to], uint64(to), to < len(c.changes)
}

func (c *coldList) Behind() int { return 3 }

func (c *coldList) Changed(shards []uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.changed += len(shards)
}

func (c *coldList) LastEntry(shard, replica uint64) (index, term uint64, err error) {
	if replica != 1 {
		return 0, 0, code.New(code.NotReplica, "no log")
	}
	return 10 * shard, 4, nil
}

func TestColdPagesSurviveLossesAndRestarts(t *testing.T) {
	list, process := coldShards(2*coldPage+1), uint64(1)
	var sender, receiver coldExchange
	// report returns how many shards are news to the receiver.
	report := func(arrives, answered bool) (news int) {
		page := sender.page(list)
		if arrives {
			news = len(receiver.take(process, page))
		}
		if sender.reached = answered; answered {
			sender.told = receiver.to
		}
		return news
	}
	require.Zero(t, report(true, true), "a host that has not answered yet gets no page")
	require.True(t, receiver.more)
	require.Zero(t, report(false, false))
	require.Zero(t, report(true, true))
	late := sender.page(list)
	require.Equal(t, coldPage, report(true, false))
	require.Zero(t, report(true, true), "the answer tells what has arrived")
	require.Equal(t, coldPage, report(true, true))
	require.Empty(t, receiver.take(process, late))
	require.Equal(t, 1, report(true, true))
	require.False(t, receiver.more)
	require.Len(t, receiver.shards, 2*coldPage+1)
	require.Equal(t, list.changes[7], receiver.shards[9])

	list.add(ShardReport{Shard: 9})
	require.Equal(t, 1, report(true, true))
	require.NotContains(t, receiver.shards, uint64(9))

	receiver = coldExchange{} // The receiver restarts.
	require.Zero(t, report(true, true))
	for require.True(t, receiver.more); receiver.more; {
		require.Positive(t, report(true, true))
	}
	require.Len(t, receiver.shards, 2*coldPage)

	list, process, sender = coldShards(2), 2, coldExchange{} // The sender restarts.
	require.Zero(t, report(true, true))
	require.Empty(t, receiver.shards)
	require.Equal(t, 2, report(true, true))
	require.False(t, receiver.more)
}

func TestColdReports(t *testing.T) { fleettest.Run(t, testColdReports) }

func testColdReports(t *testing.T) {
	lists := map[uint64]*coldList{1: coldShards(coldPage + 10), 2: coldShards(0)}
	a, b := newPairWith(t, func(c *Config) { c.Cold = lists[c.HostID] })
	a.Start()
	b.Start()
	eventually(t, "all cold replicas are told, each once", func() bool {
		behind, whole := b.ColdBehind(1)
		lists[2].mu.Lock()
		defer lists[2].mu.Unlock()
		return whole && behind == 3 && lists[2].changed == coldPage+10
	})
	got, _ := b.Reported(1, 5)
	require.Equal(t, lists[1].changes[3], got)
	require.Empty(t, b.Running(1))

	running := ShardReport{Shard: 5, Replica: 1, Applied: 77, Rest: RestWanted}
	a.report(running)
	eventually(t, "a running replica hides its note", func() bool { got, _ := b.Reported(1, 5); return got == running })
	require.Equal(t, []uint64{5}, b.Running(1))

	b.ForgetCold(6)
	_, known := b.Reported(1, 6)
	require.False(t, known)

	index, term, err := b.LastEntry(t.Context(), 1, 7, 1)
	require.NoError(t, err)
	require.Equal(t, [2]uint64{70, 4}, [2]uint64{index, term})
	_, _, err = b.LastEntry(t.Context(), 1, 7, 2)
	require.Equal(t, code.NotReplica, codeOf(t, err).Code)
}
