package election

import (
	"context"
	"slices"
	"time"

	"github.com/lni/dragonboat/v4/raftpb"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/internal/health"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/queue"
)

// A leader behind links that lose packets should transfer its leadership, but a transfer takes several round trips on
// those links. On 2 + 1, the follower therefore campaigns by itself once its log is as long as the witness's. That
// election needs only the link between the follower and the witness.

const (
	// takeoverLook is how often a host looks for leaders with bad links.
	takeoverLook = 250 * time.Millisecond
	// takeoverAfter is how long such a leader has for a transfer, which fails no publish. In that time the leader also
	// stops sending the witness entries (../tracker/badlinks.go), so the witness's report becomes exact.
	takeoverAfter = time.Second
	// takeoverEvery is the least time between two campaigns for one shard, because a campaign that loses deposes the
	// leader in vain.
	takeoverEvery = 2 * time.Second
)

// TakeFromBadLinks campaigns for the shards with a witness whose leader has bad links, until ctx ends.
func (t *LeaderTransfer) TakeFromBadLinks(ctx context.Context) {
	var since map[uint64]time.Time  // by host
	tried := map[uint64]time.Time{} // by shard
	for ; ctx.Err() == nil; task.Pause(ctx, takeoverLook) {
		now := time.Now()
		if since = t.badHosts(since, now); len(since) == 0 {
			clear(tried)
			continue
		}
		begun := 0
		for run := range t.engine.Replicas() {
			// The witness names the leader, because this replica may have stopped hearing that leader.
			witness, wins := t.winsWitness(run)
			leader := queue.ReplicaID(witness.Leader)
			known, term := t.engine.OwnLeader(run.Shard)
			leaderHost, _ := t.roster.HostOf(run.Shard, leader)
			began, bad := since[leaderHost]
			if !wins || witness.Term != term || !bad || now.Sub(began) < takeoverAfter ||
				now.Sub(tried[run.Shard]) < takeoverEvery {
				continue
			}
			t.Log.Info("the leader's links are bad: this replica campaigns", event.Is("leader-evicted"),
				zap.Uint64("shard", run.Shard), zap.Uint64("of", leaderHost))
			tried[run.Shard] = now
			t.engine.OnUse(run)
			if known == 0 {
				// A replica that asks for pre-votes ignores a TimeoutNow, and the witness ignores those requests while
				// it hears the leader. A heartbeat of that leader, which commits nothing, makes it a follower again.
				t.engine.Inject(raftpb.Message{
					Type: raftpb.Heartbeat, ShardID: run.Shard, To: uint64(run.ID), From: witness.Leader, Term: term,
				})
			}
			campaign(t.engine, candidate{shard: run.Shard, run: run, oldLeader: leader}, term)
			if begun++; begun%electionsAtOnce == 0 {
				task.Pause(ctx, firstAttempt)
			}
		}
	}
}

// badHosts returns since when each other host has had bad links, given the last result. The result is empty unless this
// host is healthy.
func (t *LeaderTransfer) badHosts(was map[uint64]time.Time, now time.Time) (since map[uint64]time.Time) {
	v := t.roster.Verdict()
	if len(v.Slow)+len(v.Cut) == 0 || v.Of(t.HostID).State != health.Healthy {
		return nil
	}
	since = map[uint64]time.Time{}
	for _, id := range t.roster.Others() {
		if v.Of(id).Cause != health.Links || !v.RaftSlow(t.HostID, id) && !v.RaftCut(t.HostID, id) {
			continue
		}
		if since[id] = was[id]; was[id].IsZero() {
			since[id] = now
		}
	}
	return since
}

// winsWitness reports whether this host's replica may lead, and would get the vote of a healthy witness. It returns
// that witness's report.
func (t *LeaderTransfer) winsWitness(run *engine.Replica) (witness peer.ShardReport, wins bool) {
	p, _ := t.roster.Placement(run.Shard)
	own, _ := p.Replica(run.ID)
	i := slices.IndexFunc(p.Replicas, func(r catalog.Replica) bool {
		return r.Birth == catalog.BirthWitness && r.Votes()
	})
	if i < 0 || !fleetview.IsFullVoter(own) || !t.standings.Stays(run.Shard, run.ID) ||
		t.standings.Withholds(run.Shard, run.ID) {
		return witness, false
	}
	var log peer.ShardReport
	log.LastIndex, log.LastTerm = run.LastEntry()
	c := t.roster.Condition(p.Replicas[i].HostID)
	witness, ok := t.peers.Reported(p.Replicas[i].HostID, run.Shard)
	return witness, ok && c.Reachable() && !c.Sick() && fleetview.CompareLogs(log, witness) >= 0
}
