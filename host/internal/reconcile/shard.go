package reconcile

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/internal/lifecycle"
	"github.com/tierq/tierq/host/internal/moves"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// ReconcileShard starts or removes this host's replica of a shard, as the catalog says. On the leader, it also brings
// the shard's membership and options in line. Only Run and tests call it.
func (rc *Reconciler) ReconcileShard(ctx context.Context, p catalog.Placement) error {
	r, ok := p.OnHost(rc.HostID)
	if !ok {
		return nil
	}
	if err := rc.checkOwnership(datadir.ReplicaKey{Shard: p.Shard, Replica: uint64(r.ID)}); err != nil {
		return err
	}
	if p.Deleted || r.State == catalog.ReplicaRetired || r.State == catalog.ReplicaRemoved {
		return rc.removeReplica(ctx, p, r)
	}
	if _, ok := rc.engine.SelfReplica(p.Shard); !ok {
		if rc.staysCold(p, r) {
			return nil
		}
		if err := rc.waker.StartNow(ctx, p.Shard, r.ID); err != nil {
			return err
		}
	}
	rc.tracker.StartReports(p)
	if err := errors.Join(rc.claimLate(ctx, p, r), rc.mover.Leave(ctx, p.Shard, r)); err != nil {
		return err
	}
	switch leader, _ := rc.engine.OwnLeader(p.Shard); {
	case r.Birth == catalog.BirthWitness:
		return nil
	case leader != r.ID && rc.engine.AnnouncedLeader(p.Shard) == r.ID:
		// The engine has announced this replica as the leader, but the replica does not act as one yet. Try again soon.
		return engine.NoLeader(p.Shard, nil)
	case leader != r.ID:
		return nil
	}
	err := errors.Join(rc.addMembers(ctx, p), rc.mover.Advance(ctx, p.Shard), rc.applyOptions(ctx, p))
	if p.Shard == catalog.ShardID && rc.roster.Catalog().Version() > 0 {
		err = errors.Join(err, rc.catalog.RaiseToNewest(ctx), rc.planner.Plan(ctx))
	}
	return err
}

// settled reports whether ReconcileShard would certainly find nothing to do. It asks no other host.
func (rc *Reconciler) settled(p catalog.Placement) bool {
	v := rc.roster.Catalog()
	r, here := p.OnHost(rc.HostID)
	_, runs := rc.engine.SelfReplica(p.Shard)
	_, moves := v.Move(p.Shard)
	switch {
	case !here || r.State == catalog.ReplicaRemoved:
		return true
	case p.Shard == catalog.ShardID:
		return false
	case !runs:
		return rc.staysCold(p, r)
	case moves || p.Deleted || r.State != catalog.ReplicaStarted || rc.tracker.LacksReports(p):
		return false
	case r.Birth == catalog.BirthWitness:
		return true
	}
	if leader, _ := rc.engine.OwnLeader(p.Shard); leader != r.ID {
		return rc.engine.AnnouncedLeader(p.Shard) != r.ID
	}
	for _, r := range p.Replicas {
		if r.Birth == catalog.BirthWitness && !r.Member && !r.State.Gone() {
			return false
		}
	}
	return rc.hasOptions(v, p.Shard)
}

// staysCold reports whether a replica that does not run may stay stopped until its next use.
func (rc *Reconciler) staysCold(p catalog.Placement, r catalog.Replica) bool {
	return len(rc.standings.Of(p.Shard)) == 0 && rc.scheduler.LeavesCold(p, r)
}

// StartReplica starts a replica if it may run. Only the coldstart.Waker calls it, one start of a shard at a time, so
// this host never asks the catalog twice at once to allow a replica's first start.
func (rc *Reconciler) StartReplica(ctx context.Context, p catalog.Placement, r catalog.Replica) error {
	if err := rc.checkOwnership(datadir.ReplicaKey{Shard: p.Shard, Replica: uint64(r.ID)}); err != nil {
		return err
	}
	if p.Deleted {
		return lifecycle.ErrLost
	}
	if err := rc.admitReplica(ctx, p, r); err != nil {
		return err
	}
	return rc.runner.Start(p, r)
}

// admitReplica returns nil if a replica may be started. The first start needs the catalog's permission, which the
// catalog grants only once. Every later start needs the replica's data. Together, these rules keep a replica from
// voting again after it has lost its log.
func (rc *Reconciler) admitReplica(ctx context.Context, p catalog.Placement, r catalog.Replica) error {
	key := datadir.ReplicaKey{Shard: p.Shard, Replica: uint64(r.ID)}
	rec := rc.journal.Get(key)
	if err := rc.failures.CheckStart(p.Shard); err != nil {
		return err
	}
	switch {
	case r.State.Gone():
		return lifecycle.ErrLost
	case rec.Lost:
		return rc.reportLost(ctx, key)
	case rec.Removing:
		return errors.New("the data of this replica were removed, and the catalog does not say why")
	case rec.Starts >= lifecycle.MaxStarts:
		return lifecycle.ErrLeftOut
	case rec.Begun && !rc.engine.HasData(key):
		return rc.reportLost(ctx, key)
	case rec.Begun:
		return rc.engine.CheckReadable(key)
	}
	return rc.claim(ctx, key, rec)
}

// claim asks the catalog to grant the first start of a replica. The request carries a random nonce from the journal, by
// which the catalog tells a retry from the request of another data directory. The replicas of a catalog that is being
// formed start without asking, and ask afterwards in claimLate.
func (rc *Reconciler) claim(ctx context.Context, key datadir.ReplicaKey, rec datadir.ReplicaRecord) error {
	nonce := rec.Nonce
	if nonce == 0 {
		nonce = rand.Uint64() | 1
		if err := rc.journal.Record(key, datadir.StepBorn, nonce); err != nil {
			return err
		}
	}
	if key.Shard == catalog.ShardID && rc.roster.FleetName() == "" {
		return nil
	}
	return rc.sendClaim(ctx, key, nonce)
}

func (rc *Reconciler) sendClaim(ctx context.Context, key datadir.ReplicaKey, nonce uint64) error {
	r, err := rc.catalog.Propose(ctx, &catalog.ReplicaReport{
		Shard: key.Shard, Replica: queue.ReplicaID(key.Replica), Kind: catalog.ReportStarted, Nonce: nonce,
	})
	if err != nil {
		return err
	}
	if r.Code == code.MutationFenced {
		return rc.reportLost(ctx, key)
	}
	return r.Err()
}

// claimLate asks the catalog afterwards to grant the first start of one of its own replicas, which had to start before
// the catalog existed.
func (rc *Reconciler) claimLate(ctx context.Context, p catalog.Placement, r catalog.Replica) error {
	key := datadir.ReplicaKey{Shard: p.Shard, Replica: uint64(r.ID)}
	if r.State != catalog.ReplicaPlanned || rc.roster.FleetName() == "" || rc.roster.Catalog().Version() == 0 {
		return nil
	}
	rec := rc.journal.Get(key)
	return rc.sendClaim(ctx, key, rec.Nonce)
}

// reportLost records in the journal and in the catalog that a replica cannot be started any more. It returns ErrLost
// once both are done.
func (rc *Reconciler) reportLost(ctx context.Context, key datadir.ReplicaKey) error {
	if !rc.journal.Get(key).Lost {
		if err := rc.journal.Record(key, datadir.StepLost, 0); err != nil {
			return err
		}
	}
	report := &catalog.ReplicaReport{Shard: key.Shard, Replica: queue.ReplicaID(key.Replica), Kind: catalog.ReportLost}
	if _, err := rc.catalog.Change(ctx, report); err != nil {
		return fmt.Errorf("%w, and the catalog does not know yet: %w", lifecycle.ErrLost, err)
	}
	return lifecycle.ErrLost
}

// removeReplica removes the data of a replica that is out of its shard, or whose shard is deleted. It first reads the
// catalog linearizably, so that a stale or foreign copy of the catalog removes nothing.
func (rc *Reconciler) removeReplica(ctx context.Context, p catalog.Placement, r catalog.Replica) error {
	key := datadir.ReplicaKey{Shard: p.Shard, Replica: uint64(r.ID)}
	if r.State == catalog.ReplicaRemoved {
		return nil
	}
	if rec := rc.journal.Get(key); !rec.Removed {
		if err := rc.removeHere(ctx, key, r.Birth, rec); err != nil {
			return err
		}
	}
	if rc.beforeRemovedReport != nil {
		if err := rc.beforeRemovedReport(p.Shard, r.ID); err != nil {
			return err
		}
	}
	_, err := rc.catalog.Change(ctx, &catalog.ReplicaReport{Shard: p.Shard, Replica: r.ID, Kind: catalog.ReportRemoved})
	return err
}

func (rc *Reconciler) removeHere(
	ctx context.Context, key datadir.ReplicaKey, birth catalog.Birth, rec datadir.ReplicaRecord,
) error {
	v, err := rc.catalog.Read(ctx)
	if err != nil {
		return err
	}
	p, _ := v.Placement(key.Shard)
	if r, _ := p.Replica(queue.ReplicaID(key.Replica)); !p.Deleted && r.State != catalog.ReplicaRetired {
		return fmt.Errorf("the catalog says that shard %d is not deleted, and replica %d not out of it", key.Shard,
			key.Replica)
	}
	if !rec.Removing {
		if err := rc.journal.Record(key, datadir.StepRemoving, 0); err != nil {
			return err
		}
	}
	rc.runner.Stop(key.Shard)
	if rec.Nonce != 0 || rec.Begun {
		if err := rc.runner.RemoveData(ctx, key, birth); err != nil {
			return err
		}
	}
	if err := rc.isolation.Forget(key); err != nil {
		return err
	}
	rc.failures.Forget(key.Shard)
	rc.Log.Info("data of a replica removed", event.Is("replica-data-removed"), zap.Uint64("shard", key.Shard),
		zap.Uint64("replica", key.Replica))
	return rc.journal.Record(key, datadir.StepRemoved, 0)
}

// addMembers reports to the catalog that the witnesses of a new shard are members. This host leads the shard. A witness
// that the shard's bootstrap entries (lifecycle.FirstLog) did not add is added to Raft first.
func (rc *Reconciler) addMembers(ctx context.Context, p catalog.Placement) error {
	var errs []error
	m, _ := rc.roster.Catalog().Move(p.Shard)
	for _, r := range p.Replicas {
		if r.Birth == catalog.BirthWitness && !r.Member && !r.State.Gone() && r.ID != m.To {
			errs = append(errs, rc.addWitness(ctx, p.Shard, r))
		}
	}
	return errors.Join(errs...)
}

func (rc *Reconciler) addWitness(ctx context.Context, shard uint64, r catalog.Replica) error {
	attempt, cancel := context.WithTimeout(ctx, moves.AttemptTimeout)
	defer cancel()
	m, err := rc.engine.Membership(attempt, shard)
	if err != nil {
		return err
	}
	if _, ok := m.Witnesses[r.ID]; !ok {
		err := rc.engine.ChangeMembership(attempt, shard, moves.AddWitness, r, m.ChangeID)
		if err != nil {
			return fmt.Errorf("add witness %d at host %d: %w", r.ID, r.HostID, err)
		}
		rc.Log.Info("witness added", event.Is("replica-added"), zap.Uint64("shard", shard),
			zap.Uint64("replica", uint64(r.ID)), zap.Uint64("on", r.HostID))
	}
	if rc.roster.Catalog().Version() == 0 {
		return nil // The catalog is being formed, and the next pass reports the witness.
	}
	// The creation of a queue returns once the catalog has the report below. The leader's host may crash right
	// afterwards. So first wait until the other full replica is in sync, and could take over as the leader.
	rc.tracker.AwaitInSync(ctx, shard)
	_, err = rc.catalog.Change(ctx, &catalog.ReplicaReport{Shard: shard, Replica: r.ID, Kind: catalog.ReportMember})
	return err
}

// hasOptions reports whether this host's replica has the options that v has for its shard. It is true without a
// replica.
func (rc *Reconciler) hasOptions(v *catalog.View, shard uint64) bool {
	want, ok := v.OptionsOf(shard)
	reader, has := rc.engine.Reader(shard)
	if !ok || !has {
		return true
	}
	stored := reader.Meta().Options
	want.Version = stored.Version
	return want == stored && stored.Version > 0
}

// applyOptions proposes the queue's options from the catalog to a shard that this host leads, if the shard has other
// options.
func (rc *Reconciler) applyOptions(ctx context.Context, p catalog.Placement) error {
	reader, has := rc.engine.Reader(p.Shard)
	if !has || rc.standings.Withheld(p.Shard, rc.HostID) || rc.hasOptions(rc.roster.Catalog(), p.Shard) {
		return nil
	}
	stored := reader.Meta().Options
	// This host's cached catalog may be older than the shard's options, so only a linearizable read may change them.
	v, err := rc.catalog.Read(ctx)
	if err != nil {
		return err
	}
	if rc.hasOptions(v, p.Shard) {
		return nil
	}
	want, _ := v.OptionsOf(p.Shard)
	want.Version = stored.Version
	stamp, err := rc.engine.Stamp(p.Shard)
	if err != nil {
		return err
	}
	cmd, err := queue.EncodeCommand(nil, &queue.Retention{Stamp: stamp, Options: &want})
	if err != nil {
		return fmt.Errorf("the options of shard %d: %w", p.Shard, err)
	}
	_, err = rc.engine.Propose(ctx, p.Shard, cmd)
	return err
}

// checkOwnership returns an error if this host's data directory has no record of a replica, and the catalog has not
// accepted the directory yet. The reconciler must then not start the replica, remove it, or report it as lost.
//
// This guards against a host that is started with a known id on an empty disk. The catalog will refuse that directory.
// Until then, the host would report replicas as lost although their data still exist in its proper directory.
func (rc *Reconciler) checkOwnership(key datadir.ReplicaKey) error {
	if rc.status.Ready() || rc.roster.FleetName() == "" || rc.journal.Get(key) != (datadir.ReplicaRecord{}) {
		return nil
	}
	return code.New(code.Unavailable, "%s", rc.status.WaitsFor())
}
