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

// ReconcileShard brings this host's replica of a shard in line with the catalog. The leader also does so for the
// shard's membership and options.
func (c *Reconciler) ReconcileShard(ctx context.Context, p catalog.Placement) error {
	r, ok := p.OnHost(c.HostID)
	if !ok {
		return nil
	}
	if err := c.checkOwnership(datadir.ReplicaKey{Shard: p.Shard, Replica: uint64(r.ID)}); err != nil {
		return err
	}
	if p.Deleted || r.State == catalog.ReplicaRetired || r.State == catalog.ReplicaRemoved {
		return c.removeReplica(ctx, p, r)
	}
	if _, ok := c.engine.SelfReplica(p.Shard); !ok {
		if c.staysCold(p, r) {
			return nil
		}
		if err := c.waker.StartNow(ctx, p.Shard, r.ID); err != nil {
			return err
		}
	}
	c.tracker.StartReports(p)
	if err := errors.Join(c.claimLate(ctx, p, r), c.mover.Leave(ctx, p.Shard, r)); err != nil {
		return err
	}
	switch leader, _ := c.engine.OwnLeader(p.Shard); {
	case r.Birth == catalog.BirthWitness:
		return nil
	case leader != r.ID && c.engine.AnnouncedLeader(p.Shard) == r.ID:
		return engine.NoLeader(p.Shard, nil) // the engine tells of an election before its replica knows of it
	case leader != r.ID:
		return nil
	}
	err := errors.Join(c.addMembers(ctx, p), c.mover.Advance(ctx, p.Shard), c.applyOptions(ctx, p))
	if p.Shard == catalog.ShardID && c.roster.Catalog().Version() > 0 {
		err = errors.Join(err, c.catalog.RaiseToNewest(ctx), c.planner.Plan(ctx))
	}
	return err
}

// settled says whether reconcileShard would certainly find nothing to do. It asks no other host.
func (c *Reconciler) settled(p catalog.Placement) bool {
	v := c.roster.Catalog()
	r, here := p.OnHost(c.HostID)
	_, runs := c.engine.SelfReplica(p.Shard)
	_, moves := v.Move(p.Shard)
	switch {
	case !here || r.State == catalog.ReplicaRemoved:
		return true
	case p.Shard == catalog.ShardID:
		return false
	case !runs:
		return c.staysCold(p, r)
	case moves || p.Deleted || r.State != catalog.ReplicaStarted || c.tracker.LacksReports(p):
		return false
	case r.Birth == catalog.BirthWitness:
		return true
	}
	if leader, _ := c.engine.OwnLeader(p.Shard); leader != r.ID {
		return c.engine.AnnouncedLeader(p.Shard) != r.ID
	}
	for _, r := range p.Replicas {
		if r.Birth == catalog.BirthWitness && !r.Member && !r.State.Gone() {
			return false
		}
	}
	return c.hasOptions(v, p.Shard)
}

// staysCold says whether a replica that does not run is left to its next use.
func (c *Reconciler) staysCold(p catalog.Placement, r catalog.Replica) bool {
	return len(c.standings.Of(p.Shard)) == 0 && c.scheduler.LeavesCold(p, r)
}

// StartReplica starts a replica if it may run. Only the waker calls it, so no two claims of a replica race.
func (c *Reconciler) StartReplica(ctx context.Context, p catalog.Placement, r catalog.Replica) error {
	if err := c.checkOwnership(datadir.ReplicaKey{Shard: p.Shard, Replica: uint64(r.ID)}); err != nil {
		return err
	}
	if p.Deleted {
		return lifecycle.ErrLost
	}
	if err := c.admitReplica(ctx, p, r); err != nil {
		return err
	}
	return c.runner.Start(p, r)
}

// admitReplica decides whether a replica that does not run here may be started. The first start needs a claim, which
// the catalog grants only once. Every later start needs the replica's data.
func (c *Reconciler) admitReplica(ctx context.Context, p catalog.Placement, r catalog.Replica) error {
	key := datadir.ReplicaKey{Shard: p.Shard, Replica: uint64(r.ID)}
	rec := c.journal.Get(key)
	if err := c.failures.CheckStart(p.Shard); err != nil {
		return err
	}
	switch {
	case r.State.Gone():
		return lifecycle.ErrLost
	case rec.Lost:
		return c.reportLost(ctx, key)
	case rec.Removing:
		return errors.New("the data of this replica were removed, and the catalog does not say why")
	case rec.Starts >= lifecycle.MaxStarts:
		return lifecycle.ErrLeftOut
	case rec.Begun && !c.engine.HasData(key):
		return c.reportLost(ctx, key)
	case rec.Begun:
		return c.engine.CheckReadable(key)
	}
	return c.claim(ctx, key, rec)
}

// claim asks the catalog for the first start of a replica. The members of a catalog that is being formed claim later.
func (c *Reconciler) claim(ctx context.Context, key datadir.ReplicaKey, rec datadir.ReplicaRecord) error {
	nonce := rec.Nonce
	if nonce == 0 {
		nonce = rand.Uint64() | 1
		if err := c.journal.Record(key, datadir.StepBorn, nonce); err != nil {
			return err
		}
	}
	if key.Shard == catalog.ShardID && c.roster.FleetName() == "" {
		return nil
	}
	return c.sendClaim(ctx, key, nonce)
}

func (c *Reconciler) sendClaim(ctx context.Context, key datadir.ReplicaKey, nonce uint64) error {
	r, err := c.catalog.Propose(ctx, &catalog.ReplicaReport{
		Shard: key.Shard, Replica: queue.ReplicaID(key.Replica), Kind: catalog.ReportStarted, Nonce: nonce,
	})
	if err != nil {
		return err
	}
	if r.Code == code.MutationFenced {
		return c.reportLost(ctx, key)
	}
	return r.Err()
}

// claimLate claims the start of a catalog's member that started before there was a catalog.
func (c *Reconciler) claimLate(ctx context.Context, p catalog.Placement, r catalog.Replica) error {
	key := datadir.ReplicaKey{Shard: p.Shard, Replica: uint64(r.ID)}
	if r.State != catalog.ReplicaPlanned || c.roster.FleetName() == "" || c.roster.Catalog().Version() == 0 {
		return nil
	}
	rec := c.journal.Get(key)
	return c.sendClaim(ctx, key, rec.Nonce)
}

// reportLost records and reports that a replica cannot be started any more. It returns errLost once that is done.
func (c *Reconciler) reportLost(ctx context.Context, key datadir.ReplicaKey) error {
	if !c.journal.Get(key).Lost {
		if err := c.journal.Record(key, datadir.StepLost, 0); err != nil {
			return err
		}
	}
	report := &catalog.ReplicaReport{Shard: key.Shard, Replica: queue.ReplicaID(key.Replica), Kind: catalog.ReportLost}
	if _, err := c.catalog.Change(ctx, report); err != nil {
		return fmt.Errorf("%w, and the catalog does not know yet: %w", lifecycle.ErrLost, err)
	}
	return lifecycle.ErrLost
}

// removeReplica removes the data of a replica that is out of its shard, or whose shard is deleted. It first reads the
// catalog linearizably, so that a stale or foreign copy of the catalog removes nothing.
func (c *Reconciler) removeReplica(ctx context.Context, p catalog.Placement, r catalog.Replica) error {
	key := datadir.ReplicaKey{Shard: p.Shard, Replica: uint64(r.ID)}
	if r.State == catalog.ReplicaRemoved {
		return nil
	}
	if rec := c.journal.Get(key); !rec.Removed {
		if err := c.removeHere(ctx, key, r.Birth, rec); err != nil {
			return err
		}
	}
	if c.beforeRemovedReport != nil {
		if err := c.beforeRemovedReport(p.Shard, r.ID); err != nil {
			return err
		}
	}
	_, err := c.catalog.Change(ctx, &catalog.ReplicaReport{Shard: p.Shard, Replica: r.ID, Kind: catalog.ReportRemoved})
	return err
}

func (c *Reconciler) removeHere(
	ctx context.Context, key datadir.ReplicaKey, birth catalog.Birth, rec datadir.ReplicaRecord,
) error {
	v, err := c.catalog.Read(ctx)
	if err != nil {
		return err
	}
	p, _ := v.Placement(key.Shard)
	if r, _ := p.Replica(queue.ReplicaID(key.Replica)); !p.Deleted && r.State != catalog.ReplicaRetired {
		return fmt.Errorf("the catalog says that shard %d is not deleted, and replica %d not out of it", key.Shard,
			key.Replica)
	}
	if !rec.Removing {
		if err := c.journal.Record(key, datadir.StepRemoving, 0); err != nil {
			return err
		}
	}
	c.runner.Stop(key.Shard)
	if rec.Nonce != 0 || rec.Begun {
		if err := c.runner.RemoveData(ctx, key, birth); err != nil {
			return err
		}
	}
	if err := c.isolation.Forget(key); err != nil {
		return err
	}
	c.failures.Forget(key.Shard)
	c.Log.Info("data of a replica removed", event.Is("replica-data-removed"), zap.Uint64("shard", key.Shard),
		zap.Uint64("replica", key.Replica))
	return c.journal.Record(key, datadir.StepRemoved, 0)
}

// addMembers tells the catalog of the witnesses that a new shard which this host leads was placed with. It first adds
// a witness that was not in the first log.
func (c *Reconciler) addMembers(ctx context.Context, p catalog.Placement) error {
	var errs []error
	m, _ := c.roster.Catalog().Move(p.Shard)
	for _, r := range p.Replicas {
		if r.Birth == catalog.BirthWitness && !r.Member && !r.State.Gone() && r.ID != m.To {
			errs = append(errs, c.addWitness(ctx, p.Shard, r))
		}
	}
	return errors.Join(errs...)
}

func (c *Reconciler) addWitness(ctx context.Context, shard uint64, r catalog.Replica) error {
	attempt, cancel := context.WithTimeout(ctx, moves.AttemptTimeout)
	defer cancel()
	m, err := c.engine.Membership(attempt, shard)
	if err != nil {
		return err
	}
	if _, ok := m.Witnesses[r.ID]; !ok {
		err := c.engine.ChangeMembership(attempt, shard, moves.AddWitness, r, m.ChangeID)
		if err != nil {
			return fmt.Errorf("add witness %d at host %d: %w", r.ID, r.HostID, err)
		}
		c.Log.Info("witness added", event.Is("replica-added"), zap.Uint64("shard", shard),
			zap.Uint64("replica", uint64(r.ID)), zap.Uint64("on", r.HostID))
	}
	if c.roster.Catalog().Version() == 0 {
		return nil // the catalog is being formed: the next round reports it
	}
	// A creation waits for this report, and the leader's host may be lost right after it.
	c.tracker.AwaitInSync(ctx, shard)
	_, err = c.catalog.Change(ctx, &catalog.ReplicaReport{Shard: shard, Replica: r.ID, Kind: catalog.ReportMember})
	return err
}

// hasOptions says whether this host's replica has the options that v has for its shard. It is true without a replica.
func (c *Reconciler) hasOptions(v *catalog.View, shard uint64) bool {
	want, ok := v.OptionsOf(shard)
	reader, has := c.engine.Reader(shard)
	if !ok || !has {
		return true
	}
	stored := reader.Meta().Options
	want.Version = stored.Version
	return want == stored && stored.Version > 0
}

// applyOptions brings a shard that this host leads to the options that the catalog has for its queue.
func (c *Reconciler) applyOptions(ctx context.Context, p catalog.Placement) error {
	reader, has := c.engine.Reader(p.Shard)
	if !has || c.standings.Withheld(p.Shard, c.HostID) || c.hasOptions(c.roster.Catalog(), p.Shard) {
		return nil
	}
	stored := reader.Meta().Options
	// This host's view may be older than what the shard has: only the catalog itself may change it.
	v, err := c.catalog.Read(ctx)
	if err != nil {
		return err
	}
	if c.hasOptions(v, p.Shard) {
		return nil
	}
	want, _ := v.OptionsOf(p.Shard)
	want.Version = stored.Version
	stamp, err := c.engine.Stamp(p.Shard)
	if err != nil {
		return err
	}
	cmd, err := queue.EncodeCommand(nil, &queue.Retention{Stamp: stamp, Options: &want})
	if err != nil {
		return fmt.Errorf("the options of shard %d: %w", p.Shard, err)
	}
	_, err = c.engine.Propose(ctx, p.Shard, cmd)
	return err
}

// checkOwnership keeps a directory from claiming, giving up or removing a replica that it has no record of, until the
// catalog has accepted the directory. An empty disk under a known id would otherwise lose the right directory's
// replicas before it is refused.
func (c *Reconciler) checkOwnership(key datadir.ReplicaKey) error {
	if c.status.Ready() || c.roster.FleetName() == "" || c.journal.Get(key) != (datadir.ReplicaRecord{}) {
		return nil
	}
	return code.New(code.Unavailable, "%s", c.status.WaitsFor())
}
