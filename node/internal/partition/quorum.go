package partition

import (
	"context"
	"slices"
	"sync"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/home"
)

// quorumNames are the states in the log's words.
var quorumNames = [...]string{QuorumHealthy: "healthy", QuorumSoft: "soft", QuorumReadOnly: "read-only", QuorumElecting: "electing"}

// QuorumState is what this host, as the leader's, says of the quorum. It writes a line when that changes, and sees to the barrier
// that ends a read-only time.
func (p *Partition) QuorumState() uint32 {
	copies := p.raft.InSync()
	strict := p.reader.Meta().Options.Durability == queue.DurabilityStrict
	state, late := p.judgeQuorum(copies, strict)
	if late {
		p.probe()
	}
	// The first state after a wake is no change. While a host is down, every wake would otherwise write a line.
	first := p.unjudged.Load() && p.unjudged.Swap(false)
	if was := p.quorum.Swap(state); was != state && !first {
		p.log.Info("the quorum state has changed", event.Is("quorum"), zap.String("from", quorumNames[was]), zap.String("to", quorumNames[state]),
			zap.Int("dataCopies", copies), zap.Bool("strict", strict))
	}
	return state
}

// recentQuorum is QuorumState, judged once for all publishes that wait for the same beat.
func (p *Partition) recentQuorum() uint32 {
	if state := p.quorum.Load(); state == QuorumHealthy && p.batcher.crowd.armed.Load() {
		return state
	}
	return p.QuorumState()
}

// PeekQuorum returns QuorumState and the copies, but proposes no barrier and writes no line.
func (p *Partition) PeekQuorum() (state uint32, copies int) {
	copies = p.raft.InSync()
	state, _ = p.judgeQuorum(copies, p.reader.Meta().Options.Durability == queue.DurabilityStrict)
	return state, copies
}

// judgeQuorum returns the state, and whether a late proposal has made it read-only.
func (p *Partition) judgeQuorum(copies int, strict bool) (state uint32, late bool) {
	now := p.boot()
	soft := p.level.soft(p.lacksCopy(copies) || p.lags(), now)
	switch late = p.level.isReadOnly(now); {
	case late || strict && copies < 2:
		return QuorumReadOnly, late
	case soft:
		return QuorumSoft, false
	}
	return QuorumHealthy, false
}

// lacksCopy says whether the partition has fewer copies than its voters can hold. A single server lacks none.
func (p *Partition) lacksCopy(copies int) bool {
	if copies >= 2 {
		return false
	}
	placement := p.fleet.Placement(p.shard)
	return !placement.Alone()
}

// lags says whether another full replica is silent, slow, quarantined or behind the soft gap.
func (p *Partition) lags() bool {
	return slices.ContainsFunc(p.fleet.FullReplicas(p.shard), func(r Replica) bool {
		return r.Host != p.host && (!p.fleet.Follows(r.Host, p.shard) || p.fleet.Slow(r.Host) || p.raft.Lags(r))
	})
}

// warning is what rides beside an OK: FOLLOWER_LAG at level 1.
func (p *Partition) warning(copies int) code.Code {
	if p.lacksCopy(copies) || p.quorum.Load() == QuorumSoft {
		return code.FollowerLag
	}
	return 0
}

// probe reads by the quorum, and proposes a barrier: a command that changes nothing but the shard's clock. One at a time.
func (p *Partition) probe() {
	if !p.probing.CompareAndSwap(false, true) {
		return
	}
	go func() {
		defer p.probing.Store(false)
		term := p.leadership.current()
		ctx, cancel := context.WithTimeout(term, QuorumAckTimeout)
		defer cancel()
		var read sync.WaitGroup
		defer read.Wait()
		read.Go(func() {
			// A home whose reads still give it a lease is not replaced, so it must go on with its settles.
			ctx, cancel := context.WithTimeout(term, home.DefaultHomeLease)
			defer cancel()
			p.level.read(p.raft.ReadIndex(ctx) == nil)
		})
		mark, began := p.level.mark(), p.boot()
		if _, err := p.propose(ctx, &queue.Retention{Stamp: p.raft.Stamp()}); err == nil {
			p.level.barrier(mark, p.boot()-began)
		}
	}()
}

// mayCommit refuses what a home would decide that reaches no quorum: it changes nothing, and the messages stay leased. A home that does reach one
// goes on while publishes are refused.
func (p *Partition) mayCommit() error {
	now := p.boot()
	if p.level.isReadOnly(now) {
		p.probe()
	}
	if !p.level.isCutOff(now) {
		return nil
	}
	return &code.Error{Code: code.ReadOnlyDegraded, Effect: code.EffectNone, RetryAfterMs: readOnlyRetry,
		Text: "this host reaches no quorum of the partition" + p.silent() + ": nothing has changed, and the leases " +
			"are still valid; repeat after a pause"}
}

// readOnlyRetry is when a caller should repeat what was refused because there is no quorum in time.
const readOnlyRetry = 250

// silent is the part of a refusal that names the silent hosts of full replicas; empty if there are none.
func (p *Partition) silent() string {
	if hosts := p.fleet.SilentHosts(p.shard, false); hosts != "" {
		return " (silent: host " + hosts + ")"
	}
	return ""
}
