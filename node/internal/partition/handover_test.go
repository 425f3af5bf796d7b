package partition

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/faketime"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/queuetest"
)

var storedOne = queue.Result{Code: code.OK, Index: 7, Publishes: []queue.PublishResult{
	{Code: code.OK, Messages: []queue.MessageResult{{Code: code.OK, Address: 1}}},
}}

// pairFleet has full replicas on hosts 1 and 2, which are alive.
type pairFleet struct{ viewedFleet }

func (pairFleet) FullReplicas(uint64) []Replica           { return []Replica{{1, 1}, {2, 2}} }
func (pairFleet) NoQuorum(uint64) *code.Error             { return nil }
func (pairFleet) Works(uint64) bool                       { return true }
func (pairFleet) HandsOn(uint64, uint64) bool             { return false }
func (pairFleet) Elsewhere(_ uint64, e *code.Error) error { return e }

func inPair(t *testing.T, test func(t *testing.T, p *Partition, r *leadingRaft, log *fakeLog)) {
	faketime.Test(t, func(t *testing.T) {
		log := newFakeLog()
		p, r := strictPartition(log)
		p.fleet = pairFleet{viewedFleet{newFakeFleet()}}
		test(t, p, r, log)
	})
}

// publishLater returns when the publish waits.
func publishLater(ctx context.Context, p *Partition, queued func()) <-chan error {
	outcome := make(chan error, 1)
	go func() { _, err := p.Publish(ctx, api.Publish{Publish: publishOf("m"), Queued: queued}); outcome <- err }()
	synctest.Wait()
	return outcome
}

func TestHandOverFinishesOldPublishesAndHoldsNewOnes(t *testing.T) {
	for leader, want := range map[queue.ReplicaID]code.Code{1: code.OK, 2: code.StaleLeader} {
		inPair(t, func(t *testing.T, p *Partition, r *leadingRaft, log *fakeLog) {
			inFlight, waiting := publishLater(t.Context(), p, nil), publishLater(t.Context(), p, nil)
			holds := make(chan func(), 1)
			go func() { holds <- p.HoldPublishes(t.Context()) }()
			synctest.Wait()
			require.False(t, p.Begin(t.Context(), &api.Publish{Publish: publishOf("m")}, time.Now().Add(time.Hour), nil))
			placed := false
			held := publishLater(t.Context(), p, func() { placed = true })
			log.wait(1).done(storedOne, 2, nil)
			<-time.After(finishWithin / 2)
			require.Empty(t, holds, "a publish is still on its way")
			log.wait(2).done(storedOne, 2, nil)
			resume := <-holds
			require.NoError(t, <-inFlight)
			require.NoError(t, <-waiting)
			require.False(t, placed, "a stream would go on behind the held publish")

			r.leader = leader
			if resume(); want == code.OK {
				log.wait(3).done(storedOne, 2, nil)
				require.NoError(t, <-held)
			} else {
				require.Equal(t, want, code.Of(<-held).Code)
				require.Len(t, log.proposals, 2)
			}
		})
	}
}

func TestExportWaitsForAHandOver(t *testing.T) {
	inPair(t, func(t *testing.T, p *Partition, r *leadingRaft, _ *fakeLog) {
		resume, outcome := p.HoldPublishes(t.Context()), make(chan error, 1)
		go func() { _, err := p.PublishExport(t.Context(), publishOf("letter")); outcome <- err }()
		synctest.Wait()
		require.Empty(t, outcome)
		r.leader = 2
		resume()
		err := <-outcome
		require.True(t, code.Is(err, code.StaleLeader), "%v", err)
	})
}

func TestHeldPublishHearsWhyInTime(t *testing.T) {
	inPair(t, func(t *testing.T, p *Partition, _ *leadingRaft, _ *fakeLog) {
		defer p.HoldPublishes(t.Context())()
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		require.True(t, code.Is(<-publishLater(ctx, p, nil), code.NoLeader))
		require.NoError(t, ctx.Err())
		require.Zero(t, p.held.Load())
	})
}

func TestOnlyADroppedProposalOutsideAStreamIsRepeated(t *testing.T) {
	inPair(t, func(t *testing.T, p *Partition, _ *leadingRaft, log *fakeLog) {
		outcome := publishLater(t.Context(), p, nil)
		log.wait(1).done(queue.Result{}, 0, noLeaderYet())
		log.wait(2).done(storedOne, 2, nil)
		require.NoError(t, <-outcome)

		outcome = publishLater(t.Context(), p, func() {})
		log.wait(3).done(queue.Result{}, 0, noLeaderYet())
		require.True(t, code.Is(<-outcome, code.NoLeader))

		outcome = publishLater(t.Context(), p, nil)
		log.wait(4).done(queue.Result{}, 0, code.Maybe(code.QuorumLost, nil, ""))
		require.Equal(t, code.EffectMaybe, code.Of(<-outcome).Effect)
		require.Len(t, log.proposals, 4)
	})
}

func TestStrictQueueRefusesOnceItsOtherCopyStops(t *testing.T) {
	inPair(t, func(t *testing.T, p *Partition, _ *leadingRaft, log *fakeLog) {
		p.stops = func(host uint64) bool { return host == 2 }
		e := code.Of(<-publishLater(t.Context(), p, nil))
		require.Equal(t, code.InSyncNotEnough, e.Code)
		require.Equal(t, code.EffectNone, e.Effect)
		require.Empty(t, log.proposals)
	})
}

func TestStrictQueueWaitsForReportsOnceInATerm(t *testing.T) {
	inPair(t, func(t *testing.T, p *Partition, r *leadingRaft, _ *fakeLog) {
		r.inSync = 1
		for began, i := time.Now(), 0; i < 2; i++ {
			require.True(t, code.Is(<-publishLater(t.Context(), p, nil), code.InSyncNotEnough))
			require.Equal(t, copiesWithin, time.Since(began))
		}
	})
}

// electingRaft refuses proposals until a time.
type electingRaft struct {
	fakeRaft
	until   time.Time
	refusal error
}

func (r electingRaft) Propose(ctx context.Context, cmd []byte) (queue.Result, error) {
	if time.Now().Before(r.until) {
		return queue.Result{}, r.refusal
	}
	return r.fakeRaft.Propose(ctx, cmd)
}

func TestCommandIsCarriedOverAHandOver(t *testing.T) {
	const handOver, never = 500 * time.Millisecond, time.Hour
	unknown := code.Maybe(code.QuorumLost, nil, "")
	for name, c := range map[string]struct {
		refusal              error
		lasts, timeout, took time.Duration
	}{
		"a hand-over":        {noLeaderYet(), handOver, time.Minute, handOver},
		"no quorum":          {noLeaderYet(), never, time.Minute, carryFor},
		"a caller in haste":  {noLeaderYet(), never, time.Second, time.Second / 2},
		"an unknown outcome": {unknown, handOver, time.Minute, 0},
	} {
		faketime.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), c.timeout)
			defer cancel()
			began := time.Now()
			p := &Partition{raft: electingRaft{fakeRaft{m: queuetest.New(t)}, began.Add(c.lasts), c.refusal}}
			_, err := p.carried(ctx, &queue.Retention{Stamp: 1})
			require.Equal(t, c.took, time.Since(began), name)
			if c.took == c.lasts {
				require.NoError(t, err, name)
			} else {
				require.ErrorIs(t, err, c.refusal, name)
			}
		})
	}
}
