package partition

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/node/internal/assign"
	"github.com/tierq/tierq/queue"
)

// balancer carries out the choices of package assign for one partition: it passes the lead on, replaces homes, and
// hands this replica's groups over. One goroutine calls it, and then waits for tasks.
type balancer struct {
	*candidates
	log     *zap.Logger
	metrics *Metrics
	// propose commits a command, and release is home.Keeper.ReleaseAll.
	propose func(ctx context.Context, cmd queue.Command) (queue.Result, error)
	release func(ctx context.Context, to func(group string) queue.ReplicaID) error

	lead    assign.Lead
	homes   assign.Homes
	origins assign.Origins

	tasks     sync.WaitGroup
	result    chan error // of the hand-over under way
	releasing atomic.Bool
}

// busy says whether the leader must look again soon.
func (b *balancer) busy() bool { return b.lead.Busy() || b.homes.Waits() }

// passLead begins a hand-over if one is due, and does not wait for it. ctx ends with the partition.
func (b *balancer) passLead(ctx context.Context, now time.Time, s assign.Shard) {
	b.takeResult(now)
	attempt := b.lead.Next(now, s, b.turn)
	if attempt.To == 0 {
		return
	}
	result := make(chan error, 1)
	b.result = result
	b.tasks.Go(func() {
		ctx, cancel := context.WithTimeout(ctx, proposeTimeout)
		defer cancel()
		result <- b.raft.HandOver(ctx, attempt.To)
	})
}

// follow forgets what is only true of a leader.
func (b *balancer) follow(now time.Time) {
	b.takeResult(now)
	b.lead.Follow()
	b.homes = assign.Homes{}
}

// takeResult takes the outcome of a hand-over when it is there.
func (b *balancer) takeResult(now time.Time) {
	select {
	case err := <-b.result:
		attempt, pause := b.lead.Ended(now, err == nil)
		switch to := zap.Uint64("to", uint64(attempt.To)); {
		case err != nil:
			b.log.Info("leadership not handed over: this host leads on", to, zap.Duration("again_in", pause),
				zap.Error(err))
		case attempt.Standby:
			b.log.Info("this standby has given the leadership back", event.Is("leader-moved"), to)
		case attempt.Evicts:
			b.log.Info("this host is degraded, and has transferred the leadership", event.Is("leader-evicted"), to)
		default:
			b.log.Info("leadership was transferred to balance the hosts", event.Is("leader-moved"), to)
		}
	default:
	}
}

// replaceHomes proposes another home for each group whose home cannot serve, and reports whether there was one.
func (b *balancer) replaceHomes(ctx context.Context, now time.Time, s assign.Shard, groups []queue.GroupInfo) bool {
	moves := b.homes.Replace(now, s, groups)
	var proposals sync.WaitGroup
	slots := make(chan struct{}, homesAtOnce)
	for _, m := range moves {
		slots <- struct{}{}
		proposals.Go(func() {
			defer func() { <-slots }()
			b.replaceHome(ctx, m)
		})
	}
	proposals.Wait()
	return len(moves) > 0
}

// homesAtOnce bounds the Home commands of one partition that are under way.
const homesAtOnce = 16

func (b *balancer) replaceHome(ctx context.Context, m assign.Move) {
	g := m.Group
	b.metrics.homesReplaced.Inc()
	switch {
	case m.From == assign.Standby:
		b.log.Info("home is a standby: proposing another one", append(fieldsOf(m), event.Is("home-returned"))...)
	case m.From > assign.Missing:
		b.log.Info("home is too slow: proposing another one", append(fieldsOf(m), event.Is("home-evicted"))...)
	default:
		b.log.Info("home is silent: proposing another one", append(fieldsOf(m), event.Is("home-silent"))...)
	}
	res, err := b.propose(ctx, &queue.Home{
		Stamp: b.raft.Stamp(), Group: g.ID, ExpectedHome: g.Home, ExpectedEpoch: g.Epoch, NewHome: m.To,
	})
	if err == nil {
		err = Refusal(res)
	}
	if err != nil {
		b.log.Info("home not replaced", zap.String("group", g.Name), zap.Error(err))
	}
}

func fieldsOf(m assign.Move) []zap.Field {
	return []zap.Field{
		zap.String("group", m.Group.Name), zap.Uint64("home", uint64(m.Group.Home)), zap.Uint64("next", uint64(m.To)),
		zap.Uint64("epoch", uint64(m.Group.Epoch)),
	}
}

// releaseHomes begins to hand over the groups that should leave this replica, and does not wait for that.
func (b *balancer) releaseHomes(ctx context.Context, now time.Time, s assign.Shard, groups []queue.GroupInfo) {
	moves := b.origins.Release(now, s, groups)
	if len(moves) == 0 || !b.releasing.CompareAndSwap(false, true) {
		return
	}
	to := make(map[string]queue.ReplicaID, len(moves))
	for _, m := range moves {
		switch to[m.Group.Name] = m.To; m.From {
		case assign.Sick:
			b.log.Info("this host is degraded, and moves a group to another home",
				append(fieldsOf(m), event.Is("home-evicted"))...)
		case assign.Standby:
			b.log.Info("this standby gives a group back", append(fieldsOf(m), event.Is("home-returned"))...)
		default:
			b.log.Info("a group returns to its former home", append(fieldsOf(m), event.Is("home-returned"))...)
		}
	}
	b.tasks.Go(func() {
		defer b.releasing.Store(false)
		ctx, cancel := context.WithTimeout(ctx, assign.ReleaseFor)
		defer cancel()
		if err := b.release(ctx, func(group string) queue.ReplicaID { return to[group] }); err != nil {
			b.log.Info("homes not handed over", zap.Error(err))
		}
	})
}
