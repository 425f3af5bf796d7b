package host

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lni/dragonboat/v4/raftpb"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/internal/moves"
	"github.com/tierq/tierq/host/internal/quarantine"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// handover passes the lead of shards to other replicas.
type handover struct {
	service
	engine    *engine
	peers     *peer.Peers
	roster    *fleetview.Roster
	standings *quarantine.Table
}

const (
	// drainsAtOnce bounds the shards that get another leader at the same time.
	drainsAtOnce = 64
	// handOvers is how often Drain asks for a transfer. The engine drops a transfer after an election timeout.
	handOvers = 3
	// quietTimeout bounds how long Drain waits for what was proposed to a shard.
	quietTimeout = 500 * time.Millisecond
)

// transfer implements RaftHost.TransferLeader.
func (o *handover) transfer(ctx context.Context, shard uint64, to queue.ReplicaID) error {
	p, _ := o.roster.Placement(shard)
	if r, ok := p.Replica(to); ok && r.Birth == catalog.BirthWitness {
		return code.New(code.InvalidArgument, "replica %d of shard %d is a witness: leadership goes only to a full "+
			"replica", to, shard)
	}
	if o.standings.Withholds(shard, to) {
		return code.New(code.InvalidArgument, "replica %d of shard %d is quarantined, disputed or unproven, "+
			"and must not lead", to, shard)
	}
	for {
		changed := o.engine.leaders.changed.Next()
		if leader, _ := o.engine.ownLeader(shard); leader == to {
			return nil
		}
		if err := o.engine.requestTransfer(shard, to); err != nil {
			return err
		}
		if err := o.tasks.Await(ctx, changed); err != nil {
			return err
		}
	}
}

// drain implements RaftHost.Drain.
func (o *handover) drain(ctx context.Context) (led int) {
	var failed atomic.Int64
	var tasks sync.WaitGroup
	slots := make(chan struct{}, drainsAtOnce)
	o.engine.replicas.Range(func(_, v any) bool {
		run := v.(*running)
		leader, _ := o.engine.ownLeader(run.shard)
		if leader != run.id || run.witness {
			return true
		}
		slots <- struct{}{}
		tasks.Go(func() {
			defer func() { <-slots }()
			if to := o.successor(run); to == 0 || o.quietly(ctx, run, to, handOvers) != nil {
				failed.Add(1)
			}
		})
		return true
	})
	tasks.Wait()
	return int(failed.Load())
}

// once implements RaftHost.HandOver.
func (o *handover) once(ctx context.Context, shard uint64, to queue.ReplicaID) error {
	run, err := o.engine.running(shard)
	if err != nil {
		return err
	}
	if leader, _ := o.engine.ownLeader(shard); leader != run.id {
		return code.New(code.StaleLeader, "this host does not lead shard %d", shard)
	}
	return o.quietly(ctx, run, to, 1)
}

// quietly transfers a shard's lead while no proposal is on its way. The engine's transfer is one message, which a
// replica ignores while it has committed entries to apply: under load, nearly always. The old leader would then refuse
// every proposal for an election timeout, and lead on.
func (o *handover) quietly(ctx context.Context, run *running, to queue.ReplicaID, attempts int) error {
	if o.cfg.OnHandOver != nil {
		defer o.cfg.OnHandOver(ctx, run.shard)()
	}
	o.engine.holds.hold(run.shard)
	defer o.engine.holds.free(run.shard)
	o.engine.use(run)
	o.awaitQuiet(ctx, run)
	var err error
	for range attempts {
		attempt, cancel := context.WithTimeout(ctx, time.Duration(o.cfg.ElectionTicks+4)*o.cfg.RTT)
		err = o.transfer(attempt, run.shard, to)
		cancel()
		if err == nil || ctx.Err() != nil {
			break
		}
	}
	return err
}

// awaitQuiet waits until this host has applied a shard's whole log. It then gives the followers two heartbeats to learn
// the commit index and apply the entries.
func (o *handover) awaitQuiet(ctx context.Context, run *running) {
	ctx, cancel := context.WithTimeout(ctx, quietTimeout)
	defer cancel()
	for run.shard != catalog.ShardID && ctx.Err() == nil && !run.quiet() {
		task.Pause(ctx, 5*time.Millisecond)
	}
	task.Pause(ctx, 2*time.Duration(o.cfg.HeartbeatTicks)*o.cfg.RTT)
}

// successor returns the other full replica with the longest log that could lead now; 0 if there is none.
func (o *handover) successor(run *running) (to queue.ReplicaID) {
	p, _ := o.roster.Placement(run.shard)
	var most uint64
	for _, r := range p.Replicas {
		if r.ID == run.id || r.Birth == catalog.BirthWitness || r.State != catalog.ReplicaStarted || !r.Votes() {
			continue
		}
		if !o.standings.Stays(run.shard, r.ID) || o.standings.Withholds(run.shard, r.ID) {
			continue
		}
		report, ok := o.peers.Reported(r.HostID, run.shard)
		if ok && o.roster.Reachable(r.HostID) && o.peers.Answers(r.HostID) && (to == 0 || report.LastIndex > most) {
			to, most = r.ID, report.LastIndex
		}
	}
	return to
}

// relieveLeaders takes the lead from hosts whose peer port this host cannot reach. Such a leader gets no forwarded
// call and no report of a copy. It cannot hand over by itself, because it does not hear who could lead.
func (o *handover) relieveLeaders() {
	if v := o.roster.Verdict(); len(v.Cut) == 0 || v.Of(o.cfg.HostID).State == CutOff {
		return
	}
	o.engine.replicas.Range(func(_, v any) bool {
		run := v.(*running)
		leader, _ := o.engine.ownLeader(run.shard)
		leaderHost, _ := o.roster.HostOf(run.shard, leader)
		// If neither host hears the other one and neither is to blame, they would take the lead from each other.
		c := o.roster.Condition(leaderHost)
		if o.roster.PeerCut(leaderHost) && (c.Heard || c.State == CutOff) && o.mayRelieve(run, leaderHost) {
			if err := o.engine.requestTransfer(run.shard, run.id); err != nil {
				o.log.Debug("the leadership transfer is not requested", zap.Uint64("shard", run.shard), zap.Error(err))
			}
		}
		return true
	})
}

// mayRelieve says whether this host's replica could lead at once. The leader takes no proposal during the attempt.
func (o *handover) mayRelieve(run *running, leaderHost uint64) bool {
	p, _ := o.roster.Placement(run.shard)
	r, _ := p.Replica(run.id)
	report, _ := o.peers.Reported(leaderHost, run.shard) // There is none if either replica has started since the cut.
	return r.Birth != catalog.BirthWitness && r.Votes() && o.standings.Stays(run.shard, run.id) &&
		!o.standings.Withholds(run.shard, run.id) && o.engine.durable(run.shard)+moves.MaxLag >= report.LastIndex
}

// insistEvery is how often a replica is told again that it is to take the lead.
const insistEvery = 25 * time.Millisecond

// insist takes a message that the engine is about to get. The engine ignores a leader's only TimeoutNow while the
// replica has entries to apply, and the shard then stands still until the leader gives up. So the replica gets the
// message again, for the first half of that time.
func (t *transports) insist(m *raftpb.Message) {
	if m.Type != raftpb.TimeoutNow {
		return
	}
	again := raftpb.Message{Type: m.Type, ShardID: m.ShardID, To: m.To, From: m.From, Term: m.Term}
	end := time.Now().Add(time.Duration(t.cfg.ElectionTicks) * t.cfg.RTT / 2)
	if !t.engine.gate.enter() {
		return
	}
	go func() { // The host's close waits at the gate.
		defer t.engine.gate.leave()
		for time.Sleep(insistEvery); time.Now().Before(end); time.Sleep(insistEvery) {
			if leader, term := t.engine.ownLeader(again.ShardID); uint64(leader) != again.From || term != again.Term {
				return
			}
			t.engine.inject(again)
		}
	}()
}
