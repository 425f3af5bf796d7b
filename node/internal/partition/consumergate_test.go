package partition

import (
	"context"
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/assign"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/queuetest"
)

// readingRaft answers each read barrier with err, and counts them.
type readingRaft struct {
	raft
	err   error
	reads int
}

func (r *readingRaft) ReadIndex(context.Context) error { r.reads++; return r.err }

// A home that may be cut off sends its consumers elsewhere.
func TestEmptyAnswerNeedsAConfirmedState(t *testing.T) {
	f, r, m := newFakeFleet(), &readingRaft{}, queuetest.New(t)
	moved := &queue.Group{Stamp: 1, Op: queue.GroupCreate, OperationID: 1, Name: "moved", FirstHome: 2}
	moved.Config.EnsureDefaults()
	m.Do(moved)
	p := &Partition{self: 1, fleet: f, raft: r, reader: m}
	paused, gone, noLeader := code.New(code.GroupPaused, ""), code.New(code.UnknownGroup, ""), noLeaderYet()
	require.NoError(t, p.emptyHanded(t.Context(), "g", nil))
	require.Equal(t, paused, p.emptyHanded(t.Context(), "g", paused))

	f.unconfirmed = noLeader
	require.Equal(t, noLeader, p.emptyHanded(t.Context(), "g", nil))
	require.Equal(t, noLeader, p.emptyHanded(t.Context(), "g", paused))
	require.Equal(t, gone, p.emptyHanded(t.Context(), "g", gone))
	require.Zero(t, r.reads, "a sleeping shard is not woken")

	f.unconfirmed = nil
	p.gate.behind.Store(true)
	require.NoError(t, p.emptyHanded(t.Context(), "g", nil))
	require.Equal(t, 1, r.reads)
	require.True(t, code.Is(p.emptyHanded(t.Context(), "moved", nil), code.NotOwner))
	r.err = noLeader
	require.Equal(t, noLeader, p.emptyHanded(t.Context(), "g", nil))
}

type redirectingFleet struct{ Fleet }

func (redirectingFleet) Elsewhere(host uint64, e *code.Error) error {
	return &api.ElsewhereError{Host: host, Cause: e}
}

func TestConsumerGateEndsWaitingCalls(t *testing.T) {
	var d consumerGate
	now := time.Now()
	look := func(after time.Duration, refusal error, own, leader queue.Index) {
		now = now.Add(after)
		s := assign.Shard{Self: 1}
		s.Replicas = []assign.Replica{{ID: 1, Applied: own}, {ID: 2, Known: true, Applied: leader}}
		d.look(now, refusal, s, Replica{2, 2}, redirectingFleet{})
	}
	wait := func() context.Context {
		ctx, done, err := d.guard(t.Context())
		require.NoError(t, err)
		t.Cleanup(done)
		return ctx
	}
	ended := func(ctx context.Context) error {
		_, _, refusal := d.guard(t.Context())
		if refusal != nil {
			<-ctx.Done()
			require.Equal(t, refusal, refusalOf(ctx))
		}
		return refusal
	}

	waiting, noLeader := wait(), noLeaderYet()
	look(0, noLeader, 5, 5)
	look(leaderlessFor-1, noLeader, 5, 5)
	require.NoError(t, ended(waiting), "an election ends no call")
	look(1, noLeader, 5, 5)
	require.Equal(t, noLeader, ended(waiting))

	look(time.Second, nil, 5, 900)
	waiting = wait()
	require.True(t, d.behind.Load(), "the leader is back, and the replica has not caught up")
	look(time.Millisecond, nil, 6, 900)
	require.True(t, d.behind.Load(), "it still lacks what it missed")
	look(assign.LagFor, nil, 6, 950)
	require.Equal(t, uint64(2), ended(waiting).(*api.ElsewhereError).Host)

	look(time.Second, nil, 950, 950)
	require.False(t, d.unsettled())
	waiting, detour := wait(), redirectingFleet{}.Elsewhere(2, code.New(code.NotReplica, ""))
	look(0, detour, 950, 950)
	require.Equal(t, detour, ended(waiting), "another host can serve at once")
}

func TestFollowerThatKeepsLosingItsLeaderSendsConsumersThere(t *testing.T) {
	type step struct {
		after    time.Duration
		term     uint64
		lost     bool
		unsteady bool
	}
	const sec = time.Second
	for name, c := range map[string]struct {
		leader assign.Fitness
		steps  []step
	}{
		"one long loss": {assign.Fit, []step{
			{0, 2, true, false}, {leaderlessFor - 1, 2, true, false}, {1, 2, true, true}, {sec, 2, false, false},
		}},
		"two short losses": {assign.Fit, []step{
			{0, 2, true, false}, {sec, 2, false, false}, {sec, 2, true, true}, {sec, 2, false, true},
			{unsteadyFor - sec, 2, false, false},
		}},
		"rare losses": {assign.Fit, []step{
			{0, 2, true, false}, {sec, 2, false, false}, {unsteadyFor, 2, true, false},
		}},
		"two elections": {assign.Fit, []step{{0, 2, true, false}, {sec, 3, false, false}, {sec, 3, true, false}}},
		"a new leader": {assign.Fit, []step{
			{0, 2, true, false}, {sec, 2, false, false}, {sec, 2, true, true}, {sec, 3, false, false},
		}},
		"a dead leader": {assign.Lost, []step{{0, 2, true, false}, {unsteadyFor, 2, true, false}}},
	} {
		t.Run(name, func(t *testing.T) {
			var g consumerGate
			now := time.Now()
			for i, at := range c.steps {
				var refusal error
				if now = now.Add(at.after); at.lost {
					refusal = noLeaderYet()
				}
				replicas := []assign.Replica{{ID: 1}, {ID: 2, Known: true, Fitness: c.leader}}
				s := assign.Shard{Self: 1, Term: at.term, Replicas: replicas}
				g.look(now, refusal, s, Replica{2, 2}, redirectingFleet{})
				_, done, err := g.guard(t.Context())
				if err == nil {
					done()
				}
				_, redirected := errors.AsType[*api.ElsewhereError](err)
				require.Equal(t, at.unsteady, redirected, "step %d: %v", i, err)
				require.Equal(t, at.unsteady, g.unsteady, "step %d: its homes must be replaced", i)
			}
		})
	}
}

func TestHomeIsStarvedByReadsThatGiveNoLease(t *testing.T) {
	var w leaseWatch
	now := time.Now()
	read := func(pause, took time.Duration, ok bool) bool {
		began := now.Add(pause)
		now = began.Add(took)
		w.took(began, now, ok)
		return w.starved(now)
	}
	require.False(t, read(0, time.Second, false))
	require.False(t, read(time.Minute, time.Second, false), "one late read now and then")
	require.False(t, read(0, time.Millisecond, true))
	require.False(t, read(0, time.Second, true), "a lease in between")
	require.True(t, read(time.Second, time.Millisecond, false))
	require.False(t, w.starved(now.Add(starvedFor)), "nobody asks any more")
	require.False(t, read(0, time.Millisecond, true))
}
