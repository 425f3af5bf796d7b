package election

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/internal/env"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/internal/health"
	"github.com/tierq/tierq/host/internal/moves"
	"github.com/tierq/tierq/host/internal/quarantine"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// LeaderTransfer moves the leadership of shards to other replicas.
type LeaderTransfer struct {
	*env.Env
	engine     *engine.Engine
	peers      *peer.Peers
	roster     *fleetview.Roster
	standings  *quarantine.Table
	onHandOver func(ctx context.Context, shard uint64) (done func())
}

// NewLeaderTransfer returns a LeaderTransfer, which has no state of its own.
func NewLeaderTransfer(e *env.Env, o Options) *LeaderTransfer {
	return &LeaderTransfer{
		Env: e, engine: o.Engine, peers: o.Peers, roster: o.Roster, standings: o.Standings, onHandOver: o.OnHandOver,
	}
}

const (
	// drainsAtOnce bounds the shards that get another leader at the same time.
	drainsAtOnce = 64
	// TransferAttempts is how often a transfer is requested before a host stops or a replica leaves. Dragonboat gives
	// each transfer up after an election timeout.
	TransferAttempts = 3
	// applyTimeout bounds how long PauseAndTransfer waits for the proposals in flight.
	applyTimeout = 500 * time.Millisecond
)

// Transfer asks Raft to make the given replica the leader of a shard. This host's replica may be the leader or a
// follower. Transfer waits until this host's replica knows the new leader. The new leader must be a sound full replica.
// After an error the transfer may still happen.
func (t *LeaderTransfer) Transfer(ctx context.Context, shard uint64, to queue.ReplicaID) error {
	p, _ := t.roster.Placement(shard)
	if r, ok := p.Replica(to); ok && r.Birth == catalog.BirthWitness {
		return code.New(code.InvalidArgument, "replica %d of shard %d is a witness: leadership goes only to a full "+
			"replica", to, shard)
	}
	if t.standings.Withholds(shard, to) {
		return code.New(code.InvalidArgument, "replica %d of shard %d is quarantined, disputed or unproven, "+
			"and must not lead", to, shard)
	}
	for {
		changed := t.engine.LeaderChanged()
		if leader, _ := t.engine.OwnLeader(shard); leader == to {
			return nil
		}
		if err := t.engine.RequestTransfer(shard, to); err != nil {
			return err
		}
		if err := t.Tasks.Await(ctx, changed); err != nil {
			return err
		}
	}
}

// Drain transfers the leadership of all shards that this host leads, so that they stay available when this host stops.
// It gives up when ctx ends. It returns the number of shards whose leadership it could not transfer.
func (t *LeaderTransfer) Drain(ctx context.Context) (led int) {
	var failed atomic.Int64
	var tasks sync.WaitGroup
	slots := make(chan struct{}, drainsAtOnce)
	for run := range t.engine.Replicas() {
		leader, _ := t.engine.OwnLeader(run.Shard)
		if leader != run.ID || run.Witness {
			continue
		}
		slots <- struct{}{}
		tasks.Go(func() {
			defer func() { <-slots }()
			if to := t.Successor(run); to == 0 || t.PauseAndTransfer(ctx, run, to, TransferAttempts) != nil {
				failed.Add(1)
			}
		})
	}
	tasks.Wait()
	return int(failed.Load())
}

// HandOver transfers the leadership of a shard by PauseAndTransfer, with a single attempt. The error is STALE_LEADER if
// this host does not lead the shard.
func (t *LeaderTransfer) HandOver(ctx context.Context, shard uint64, to queue.ReplicaID) error {
	run, err := t.engine.FullReplica(shard)
	if err != nil {
		return err
	}
	if leader, _ := t.engine.OwnLeader(shard); leader != run.ID {
		return code.New(code.StaleLeader, "this host does not lead shard %d", shard)
	}
	return t.PauseAndTransfer(ctx, run, to, 1)
}

// PauseAndTransfer blocks a shard's proposals, waits for those in flight, and then transfers the leadership. The pause
// is needed because Raft's transfer is one message, which a replica ignores while it has committed entries to apply.
// Under load that is nearly always so, and the old leader would refuse every proposal for an election timeout, and then
// remain the leader.
//
// The engine would also drop the proposals that arrive during a transfer. Config.OnHandOver runs first, so that the
// partition can finish its publishes and delay new ones (node/DESIGN.md#planned-stops).
func (t *LeaderTransfer) PauseAndTransfer(
	ctx context.Context, run *engine.Replica, to queue.ReplicaID, attempts int,
) error {
	if t.onHandOver != nil {
		defer t.onHandOver(ctx, run.Shard)()
	}
	defer t.engine.BlockProposals(run.Shard)()
	t.engine.OnUse(run)
	t.awaitApplied(ctx, run)
	var err error
	for range attempts {
		attempt, cancel := context.WithTimeout(ctx, time.Duration(t.engine.CurrentElectionTicks()+4)*t.RTT)
		err = t.Transfer(attempt, run.Shard, to)
		cancel()
		if err == nil || ctx.Err() != nil {
			break
		}
	}
	return err
}

// awaitApplied waits until this host has applied a shard's whole log. It then gives the followers two heartbeats to
// learn the commit index and apply the entries.
//
// The wait also covers the followers that the quorum does not need, to which package flow sends entries with a delay.
func (t *LeaderTransfer) awaitApplied(ctx context.Context, run *engine.Replica) {
	ctx, cancel := context.WithTimeout(ctx, applyTimeout)
	defer cancel()
	for run.Shard != catalog.ShardID && ctx.Err() == nil && !run.AppliedAll() {
		task.Pause(ctx, 5*time.Millisecond)
	}
	task.Pause(ctx, 2*time.Duration(t.HeartbeatTicks)*t.RTT)
}

// Successor returns the other full replica with the longest log that could lead now; 0 if there is none. It is a
// standby's replica only if no preferred one could lead.
func (t *LeaderTransfer) Successor(run *engine.Replica) queue.ReplicaID {
	if t.roster.Catalog().HasStandby() {
		if to := t.longestLog(run, func(r catalog.Replica) bool { return t.preferred(run.Shard, r) }); to != 0 {
			return to
		}
	}
	return t.longestLog(run, func(catalog.Replica) bool { return true })
}

// longestLog is Successor among the replicas that pass a filter.
func (t *LeaderTransfer) longestLog(run *engine.Replica, pass func(catalog.Replica) bool) (to queue.ReplicaID) {
	p, _ := t.roster.Placement(run.Shard)
	var most uint64
	for _, r := range p.Replicas {
		if r.ID == run.ID || r.Birth == catalog.BirthWitness || r.State != catalog.ReplicaStarted || !r.Votes() {
			continue
		}
		if !t.standings.Stays(run.Shard, r.ID) || t.standings.Withholds(run.Shard, r.ID) || !pass(r) {
			continue
		}
		report, ok := t.peers.Reported(r.HostID, run.Shard)
		if ok && t.roster.Reachable(r.HostID) && t.peers.Answers(r.HostID) && (to == 0 || report.LastIndex > most) {
			to, most = r.ID, report.LastIndex
		}
	}
	return to
}

// TakeFromUnreachable requests the leadership of the shards whose leader's peer port this host cannot reach. Such a
// leader gets no forwarded calls and no copy reports. It cannot transfer the leadership by itself, because it does not
// learn who could lead.
func (t *LeaderTransfer) TakeFromUnreachable() {
	if v := t.roster.Verdict(); len(v.Cut) == 0 || v.Of(t.HostID).State == health.CutOff {
		return
	}
	for run := range t.engine.Replicas() {
		leader, _ := t.engine.OwnLeader(run.Shard)
		leaderHost, _ := t.roster.HostOf(run.Shard, leader)
		// This host asks for the leadership only if it still gets the reports of the leader's host, or if that host is
		// judged to be cut off from the fleet. Without this condition, two hosts that cannot hear each other would each
		// blame the other, and take the leadership back and forth.
		c := t.roster.Condition(leaderHost)
		// A standby asks only if the leader is cut off from the fleet, and no other replica can take its place.
		if t.roster.Catalog().Standby(t.HostID) &&
			(c.State != health.CutOff || regularCanLead(t.roster, t.standings, run.Shard, leader)) {
			continue
		}
		if t.roster.PeerCut(leaderHost) && (c.Heard || c.State == health.CutOff) && t.canTakeLead(run, leaderHost) {
			if err := t.engine.RequestTransfer(run.Shard, run.ID); err != nil {
				t.Log.Debug("the leadership transfer is not requested", zap.Uint64("shard", run.Shard), zap.Error(err))
			}
		}
	}
}

// canTakeLead reports whether this host's replica is sound and nearly up to date. A transfer to a replica that lags
// would block the shard's proposals for long.
func (t *LeaderTransfer) canTakeLead(run *engine.Replica, leaderHost uint64) bool {
	p, _ := t.roster.Placement(run.Shard)
	r, _ := p.Replica(run.ID)
	// The leader's host may not have reported on this shard, if the leader or this replica has started since the link
	// between their hosts was cut. report.LastIndex is then 0, so this replica counts as up to date.
	report, _ := t.peers.Reported(leaderHost, run.Shard)
	return r.Birth != catalog.BirthWitness && r.Votes() && t.standings.Stays(run.Shard, run.ID) &&
		!t.standings.Withholds(run.Shard, run.ID) && t.engine.Durable(run.Shard)+moves.MaxLag >= report.LastIndex
}
