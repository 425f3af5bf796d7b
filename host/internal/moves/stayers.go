package moves

import (
	"context"
	"time"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/host/peer"
)

// levelPoll is how often a replica that is to leave looks at the reports of those that stay.
const levelPoll = 20 * time.Millisecond

// mayLeave returns nil once the shard can do without the old replica of a move.
func (mv *Mover) mayLeave(ctx context.Context, p catalog.Placement, m catalog.Move) error {
	if id := mv.Standings.NeedsProof(m); id != 0 {
		return waits(m, "the state of replica %d is not proven yet", id)
	}
	if from, _ := p.Replica(m.From); !p.Reshapes(m) || from.Birth == catalog.BirthWitness {
		return nil
	}
	v := mv.Roster.Catalog()
	q, _ := v.QueueOfShard(m.Shard)
	own, err := mv.Shards.Progress(m.Shard)
	if err != nil {
		return err
	}
	damaged := map[peer.DamagedReplica]bool{}
	for _, d := range mv.Standings.Damaged(v) {
		damaged[d] = true
	}
	proven := func(r catalog.Replica) bool {
		return mv.Roster.Runs(m.Shard, r.ID, r.HostID) && mv.Standings.Of(m.Shard).Of(r.ID).Replica == 0 &&
			!damaged[peer.DamagedReplica{Shard: m.Shard, Replica: uint64(r.ID)}]
	}
	if r, lacks := p.Wanting(m.From, q.Layout(), proven); lacks {
		return waits(m, "replica %d on host %d must stay, and does not run or is not proven", r.ID, r.HostID)
	}
	level := func(r catalog.Replica) bool {
		got, _ := mv.Roster.Reported(r.HostID, m.Shard)
		return proven(r) &&
			(r.Birth == catalog.BirthWitness || r.HostID == mv.Roster.Self() || got.Applied >= own.Applied)
	}
	for began := time.Now(); ; task.Pause(ctx, levelPoll) {
		r, lacks := p.Wanting(m.From, q.Layout(), level)
		if !lacks {
			return nil
		}
		if ctx.Err() != nil || time.Since(began) >= mv.ReportsWithin {
			return waits(m, "replica %d on host %d must stay, and is behind", r.ID, r.HostID)
		}
	}
}

// mayGetWitness returns nil once the full replicas that stay tell the leader what they have on disk. A shard of full
// replicas does without that, and would count one copy from the moment at which it has a witness.
//
// A witness and a full replica are exchanged in one move, so the new voter may share the old voter's failure domain.
// Five voters shrink to three before a witness is added. No shard ever has two witnesses beside three full replicas.
func (mv *Mover) mayGetWitness(p catalog.Placement, m catalog.Move) error {
	if m.Widens() || !p.Reshapes(m) {
		return nil
	}
	for _, r := range p.Replicas {
		stays := r.ID != m.From && r.Birth != catalog.BirthWitness && r.Votes()
		if stays && r.HostID != mv.Roster.Self() && !mv.Shards.InSync(m.Shard, r.ID) {
			return waits(m, "replica %d on host %d is not known to be in sync", r.ID, r.HostID)
		}
	}
	return nil
}
