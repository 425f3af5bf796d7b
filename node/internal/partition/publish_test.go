package partition

import (
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/faketime"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// TestMayHold: the time counts from the first publish that finds no leader, ends when one is heard of, and begins anew after a while.
func TestMayHold(t *testing.T) {
	now := 5 * time.Second
	p := &Partition{boot: func() time.Duration { return now }}
	require.Equal(t, LeaderHold, p.mayHold())
	now += LeaderHold / 3
	require.Equal(t, LeaderHold*2/3, p.mayHold())
	now += LeaderHold
	require.Negative(t, p.mayHold())
	p.heardOfLeader()
	require.Equal(t, LeaderHold, p.mayHold())
	now += leaderlessAgain
	require.Negative(t, p.mayHold())
	now++
	require.Equal(t, LeaderHold, p.mayHold(), "an old mark, which nobody has taken away")
	require.Equal(t, LeaderHold, p.mayHold())
}

// electing is a shard whose leader the test sets, in a fleet that tells of each change.
type electing struct {
	raft
	Fleet
	leader  atomic.Uint64
	lost    atomic.Pointer[code.Error]
	changed chan struct{}
}

func (e *electing) Changed() <-chan struct{} { return e.changed }

func (e *electing) NoQuorum(uint64) *code.Error { return e.lost.Load() }

func (e *electing) Leader() (queue.ReplicaID, uint64, uint64, bool) {
	id := e.leader.Load()
	return queue.ReplicaID(id), id, 1, id != 0
}

// TestHeldPublishesAreBounded: a held publish counts for as long as it waits, and one beyond the bound is not held.
func TestHeldPublishesAreBounded(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		e, begun := &electing{changed: make(chan struct{})}, time.Now()
		p := &Partition{self: 1, raft: e, fleet: e, boot: func() time.Duration { return time.Since(begun) }}
		answers := make(chan error, 1)
		await := func(size int) { _, _, err := p.awaitLeader(t.Context(), size); answers <- err }

		go await(queuedBytes)
		synctest.Wait()
		await(1)
		require.True(t, code.Is(<-answers, code.NoLeader))
		require.Zero(t, time.Since(begun), "no room for another one")
		require.EqualValues(t, queuedBytes, p.held.Load())
		e.leader.Store(1)
		e.changed <- struct{}{}
		require.NoError(t, <-answers)
		require.Zero(t, p.held.Load())
		require.Zero(t, p.leaderless.Load(), "the next time without a leader counts anew")

		e.leader.Store(0)
		await(1)
		require.True(t, code.Is(<-answers, code.NoLeader))
		require.Equal(t, LeaderHold, time.Since(begun))
		require.Zero(t, p.held.Load())

		p.heardOfLeader()
		go await(1)
		synctest.Wait()
		e.lost.Store(code.New(code.ReadOnlyDegraded, ""))
		e.changed <- struct{}{}
		require.True(t, code.Is(<-answers, code.ReadOnlyDegraded), "a held publish hears that no election can succeed")
		require.Equal(t, LeaderHold, time.Since(begun))
	})
}
