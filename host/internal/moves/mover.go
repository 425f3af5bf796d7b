package moves

import (
	"cmp"
	"context"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/internal/quarantine"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/queue"
)

// leaveTimeout is how long a shard's leader waits for the old replica's homes to be handed over. The homes are then
// replaced like those of a dead host.
const leaveTimeout = 30 * time.Second

// Change is a change of a shard's membership.
type Change int

// The changes of a membership.
const (
	AddNonVoting Change = iota
	AddWitness
	Promote
	Remove
)

// Progress says how far a replica is.
type Progress struct{ LastIndex, LastTerm, Applied uint64 }

// Shards is the shards that this host's replicas lead.
type Shards interface {
	SelfReplica(shard uint64) (queue.ReplicaID, bool)
	Progress(shard uint64) (Progress, error)
	// Membership is a linearizable read.
	Membership(ctx context.Context, shard uint64) (Membership, error)
	// Change is refused unless changeID is that of the present membership. After an error the outcome is unknown.
	Change(ctx context.Context, shard uint64, c Change, r catalog.Replica, changeID uint64) error
	// InSync says whether another full replica tells what it has on disk, and keeps up.
	InSync(shard uint64, id queue.ReplicaID) bool
	// Removed tells that a replica is no member any more.
	Removed(shard uint64, id queue.ReplicaID)

	// WouldFetch says whether a new replica would fetch the state from all replicas, if the log did not reach it.
	WouldFetch(shard uint64, id queue.ReplicaID) bool
	// FirstIndex returns the first entry that this host's replica can send.
	FirstIndex(shard uint64) (uint64, error)
	// CutFirstEntry begins to remove entry 1 from the log, and waits only for a flush of the store.
	CutFirstEntry(shard uint64) error

	// Successor returns a replica that could lead; 0 if there is none.
	Successor(shard uint64) (queue.ReplicaID, error)
	HandOver(ctx context.Context, shard uint64, to queue.ReplicaID) error
}

// Mover does this host's steps of the moves under way. Its fields are set once. Safe for concurrent use on different
// shards.
//
// Leadership is not rebalanced while a shard has a move or lacks its target layout. The preferred leader changes with
// each step, and a transfer fails during a membership change.
type Mover struct {
	Log       *zap.Logger
	Roster    *fleetview.Roster
	Standings *quarantine.Table
	Catalog   Catalog
	Shards    Shards
	// OnLeave, unless nil, hands over the homes of this host's replica. It returns an error while homes are left.
	OnLeave func(ctx context.Context, shard uint64) error
	// ReportsWithin is how long a step waits for the next reports of the other hosts.
	ReportsWithin time.Duration

	leaving sync.Map // leaver → the uptime since which this host has waited for its homes
}

// leaver is the old replica of a move.
type leaver struct {
	shard uint64
	id    queue.ReplicaID
}

// Advance takes the move of a shard that this host leads one step forward, if there is a move.
func (mv *Mover) Advance(ctx context.Context, shard uint64) error {
	p, m, ok := mv.moveOf(shard)
	if !ok {
		return nil
	}
	attempt, cancel := context.WithTimeout(ctx, AttemptTimeout)
	members, err := mv.Shards.Membership(attempt, p.Shard)
	cancel()
	if err != nil {
		return err
	}
	if m.Step != catalog.MoveLeave && m.Step != catalog.MoveYield {
		mv.leaving.Delete(leaver{m.Shard, m.From}) // The replica may be asked again, if this move is given up.
	}
	to, _ := p.Replica(m.To)
	from, _ := p.Replica(m.From)
	if refused := mv.Standings.Forbids(m); refused != nil {
		return waits(m, "%s", refused.Text)
	}
	switch {
	case m.Undo:
		return mv.remove(ctx, m, members, to)
	case m.Step == catalog.MoveAdd:
		return mv.add(ctx, p, m, members)
	case m.Step == catalog.MoveCatchUp:
		return mv.promote(ctx, m, members, to)
	case m.Step == catalog.MoveLeave, m.Step == catalog.MoveYield:
		return mv.awaitLeave(ctx, p, m, from)
	case m.Step == catalog.MoveRemove:
		return mv.remove(ctx, m, members, from)
	case m.Step == catalog.MoveClear:
		return mv.clear(ctx, m, members, from)
	case m.Step == catalog.MoveWipe:
		return waits(m, "host %d removes what replica %d has", from.HostID, from.ID)
	}
	return nil
}

// moveOf returns a shard's move and its placement from one view.
func (mv *Mover) moveOf(shard uint64) (catalog.Placement, catalog.Move, bool) {
	v := mv.Roster.Catalog()
	p, _ := v.Placement(shard)
	m, ok := v.Move(shard)
	return p, m, ok
}

// change asks the engine for one change. If the outcome is unknown, the next attempt finds it in the membership.
func (mv *Mover) change(ctx context.Context, m catalog.Move, members Membership, c Change, r catalog.Replica) error {
	ctx, cancel := context.WithTimeout(ctx, AttemptTimeout)
	defer cancel()
	if err := mv.Shards.Change(ctx, m.Shard, c, r, members.ChangeID); err != nil {
		done := [...]string{AddNonVoting: "added", AddWitness: "added", Promote: "promoted", Remove: "removed"}
		return waits(m, "it is not %s yet: %v", done[c], err)
	}
	return nil
}

// add adds the new replica once it runs. With a member dead, the shard may need the new vote at once, and the catalog
// could then not even grant the replica's start.
func (mv *Mover) add(ctx context.Context, p catalog.Placement, m catalog.Move, members Membership) error {
	to, _ := p.Replica(m.To)
	if !members.has(to.ID) {
		if _, err := mv.reportOf(m, to); err != nil {
			return err
		}
		if err := mv.fillFromState(m); err != nil {
			return err
		}
		c := AddNonVoting
		if to.Birth == catalog.BirthWitness {
			if err := mv.mayGetWitness(p, m); err != nil {
				return err
			}
			c = AddWitness
		}
		if err := mv.change(ctx, m, members, c, to); err != nil {
			return err
		}
		mv.Log.Info("replica added", event.Is("replica-added"), zap.Uint64("shard", m.Shard),
			zap.Uint64("replica", uint64(to.ID)), zap.Stringer("birth", to.Birth), zap.Uint64("on", to.HostID))
	}
	return mv.report(ctx, m, catalog.MoveAdded)
}

// fillFromState cuts the first entry off the leader's log, so that a new replica takes a state and does not replay the
// whole log. A large state then comes from all replicas. In a dispute, a replay could bring back the discarded side.
func (mv *Mover) fillFromState(m catalog.Move) error {
	serving := mv.Standings.ServingSide(m.Shard)
	if serving == 0 && !mv.Shards.WouldFetch(m.Shard, m.To) || !mv.Roster.IsFull(m.Shard, uint64(m.To)) {
		return nil
	}
	if own, _ := mv.Shards.SelfReplica(m.Shard); serving != 0 && own != serving {
		return waits(m, "replica %d is to lead first", serving)
	}
	if first, err := mv.Shards.FirstIndex(m.Shard); err != nil || first > 1 {
		return err
	}
	if err := mv.Shards.CutFirstEntry(m.Shard); err != nil {
		return waits(m, "the log is not cut yet: %v", err)
	}
	return waits(m, "the log is being cut")
}

func (mv *Mover) promote(ctx context.Context, m catalog.Move, members Membership, to catalog.Replica) error {
	if _, votes := members.Full[to.ID]; !votes {
		if err := cmp.Or(mv.needsCatchUp(m, to), mv.needsThird(m)); err != nil {
			return err
		}
		if err := mv.change(ctx, m, members, Promote, to); err != nil {
			return err
		}
		mv.Log.Info("replica promoted", event.Is("replica-promoted"), zap.Uint64("shard", m.Shard),
			zap.Uint64("replica", uint64(to.ID)), zap.Uint64("on", to.HostID))
	}
	return mv.report(ctx, m, catalog.MovePromoted)
}

// reportOf returns the last report of the new replica, or an error while its host does not run it.
func (mv *Mover) reportOf(m catalog.Move, to catalog.Replica) (peer.ShardReport, error) {
	report, ok := mv.Roster.Reported(to.HostID, m.Shard)
	if alive, _ := mv.Roster.Alive(to.HostID); !alive || !ok || report.Replica != uint64(to.ID) {
		return report, waits(m, "host %d does not run replica %d yet", to.HostID, to.ID)
	}
	return report, nil
}

// needsCatchUp returns nil once the new replica has reported nearly all entries of the leader.
func (mv *Mover) needsCatchUp(m catalog.Move, to catalog.Replica) error {
	got, err := mv.reportOf(m, to)
	if err != nil {
		return err
	}
	own, err := mv.Shards.Progress(m.Shard)
	if err != nil {
		return err
	}
	if got.LastTerm != own.LastTerm || got.LastIndex+MaxLag < own.LastIndex || got.Applied+MaxLag < own.Applied {
		return waits(m, "host %d has entry %d, applied %d, of %d", to.HostID, got.LastIndex, got.Applied, own.LastIndex)
	}
	return nil
}

// needsThird keeps the vote from a shard's second replica while no third voter can follow.
func (mv *Mover) needsThird(m catalog.Move) error {
	there := mv.Roster.MayHold
	if m.Shard == catalog.ShardID {
		there = mv.Roster.Reachable
	}
	if mv.Roster.Catalog().MayPromote(m, there) {
		return nil
	}
	return waits(m, "no host can be the third voter: start the witness, or the third full host")
}

// awaitLeave ends the wait for the old replica's homes if its host cannot hand them over. A host that can reports to
// the catalog by itself.
func (mv *Mover) awaitLeave(ctx context.Context, p catalog.Placement, m catalog.Move, from catalog.Replica) error {
	if err := mv.mayLeave(ctx, p, m); err != nil {
		return err
	}
	now := mv.Roster.Uptime()
	since, _ := mv.leaving.LoadOrStore(leaver{m.Shard, m.From}, now)
	_, reported := mv.Roster.Reported(from.HostID, m.Shard)
	runs := from.HostID == mv.Roster.Self() || reported && mv.Roster.Reachable(from.HostID)
	if now-since.(time.Duration) < leaveTimeout && from.State != catalog.ReplicaLost && runs {
		return waits(m, "host %d hands homes over", from.HostID)
	}
	mv.leaving.Delete(leaver{m.Shard, m.From})
	return mv.report(ctx, m, catalog.MoveLeft)
}

// Leave hands over the homes of this host's replica r, if a move is about to take r out of its shard.
func (mv *Mover) Leave(ctx context.Context, shard uint64, r catalog.Replica) error {
	p, m, ok := mv.moveOf(shard)
	if !ok || m.Undo || m.From != r.ID || m.Step != catalog.MoveLeave && m.Step != catalog.MoveYield {
		return nil
	}
	if refused := mv.Standings.Forbids(m); refused != nil {
		return waits(m, "%s", refused.Text)
	}
	if err := mv.mayLeave(ctx, p, m); err != nil {
		return err
	}
	if mv.OnLeave != nil && r.Birth != catalog.BirthWitness && p.Shard != catalog.ShardID {
		if err := mv.OnLeave(ctx, p.Shard); err != nil {
			return waits(m, "%v", err)
		}
	}
	return mv.report(ctx, m, catalog.MoveLeft)
}

// clear removes the old replica of a rebuild, once the other voters that run form a quorum. The catalog cannot check
// that, because it does not know who runs. This host leads, so it has every committed entry.
func (mv *Mover) clear(ctx context.Context, m catalog.Move, members Membership, gone catalog.Replica) error {
	if members.has(gone.ID) && gone.HostID != mv.Roster.Self() {
		voters, running := 0, 0
		for _, role := range []map[queue.ReplicaID]uint64{members.Full, members.Witnesses} {
			for id, hostID := range role {
				if id == gone.ID {
					continue
				}
				voters++
				if mv.Roster.Runs(m.Shard, id, hostID) {
					running++
				}
			}
		}
		if need := quorumWithout(voters); running < need {
			return waits(m, "%d of the %d other voters run, and it takes %d to go on without replica %d",
				running, voters, need, gone.ID)
		}
	}
	return mv.remove(ctx, m, members, gone)
}

// remove takes a replica out of the shard. If that replica is this host's, the host hands the lead over instead, and
// the next leader goes on.
func (mv *Mover) remove(ctx context.Context, m catalog.Move, members Membership, gone catalog.Replica) error {
	if members.has(gone.ID) {
		if gone.HostID == mv.Roster.Self() {
			return mv.stepDown(ctx, m)
		}
		if err := mv.change(ctx, m, members, Remove, gone); err != nil {
			return err
		}
		mv.Log.Info("replica removed", event.Is("replica-removed"), zap.Uint64("shard", m.Shard),
			zap.Uint64("replica", uint64(gone.ID)), zap.Uint64("from", gone.HostID))
	}
	mv.Shards.Removed(m.Shard, gone.ID)
	if m.Step == catalog.MoveClear {
		return mv.report(ctx, m, catalog.MoveCleared)
	}
	return mv.report(ctx, m, catalog.MoveDone)
}

func (mv *Mover) stepDown(ctx context.Context, m catalog.Move) error {
	to, err := mv.Shards.Successor(m.Shard)
	if err != nil {
		return err
	}
	if to == 0 {
		return waits(m, "this host leads and nobody can take over")
	}
	if err := mv.Shards.HandOver(ctx, m.Shard, to); err != nil {
		return waits(m, "replica %d did not take over: %v", to, err)
	}
	mv.Log.Info("leadership handed over by a replica that leaves", zap.Uint64("shard", m.Shard),
		zap.Uint64("to", uint64(to)))
	return nil
}

// report tells the catalog that a step is done.
func (mv *Mover) report(ctx context.Context, m catalog.Move, e catalog.MoveEvent) error {
	_, err := mv.Catalog.Change(ctx, &catalog.MoveReport{Shard: m.Shard, To: m.To, Event: e})
	if err == nil {
		mv.Log.Info("move goes on", zap.Uint64("shard", m.Shard), zap.Uint64("from", uint64(m.From)),
			zap.Uint64("to", uint64(m.To)), zap.Uint8("done", uint8(e)))
	}
	return err
}

// Forget drops what the mover keeps of a shard.
func (mv *Mover) Forget(shard uint64) {
	for key := range mv.leaving.Range {
		if key.(leaver).shard == shard {
			mv.leaving.Delete(key)
		}
	}
}
