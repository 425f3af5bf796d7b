package moves

import (
	"context"
	"errors"
	"slices"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/queue/code"
)

// Rebuild begins to make a replica anew on its own host. The error is REPLICA_NEEDED if the other replicas could not go
// on meanwhile. A repeat during the rebuild changes nothing.
func (pl *Planner) Rebuild(ctx context.Context, shard, hostID uint64) error {
	v, err := pl.Catalog.Read(ctx)
	if err != nil {
		return err
	}
	p, ok := v.Placement(shard)
	if !ok || p.Deleted {
		return code.New(code.UnknownPartition, "shard %d is not in the catalog", shard)
	}
	r, ok := p.OnHost(hostID)
	if m, moves := v.Move(shard); moves && p.Rebuilds(m) {
		if from, _ := p.Replica(m.From); from.HostID == hostID {
			return nil
		}
	}
	if !ok || r.State == catalog.ReplicaRetired || r.State == catalog.ReplicaRemoved {
		return code.New(code.NotReplica, "host %d has no replica of shard %d", hostID, shard)
	}
	if refused := pl.Standings.NeedsSound(shard, r.ID); refused != nil {
		return refused
	}
	if err := errors.Join(pl.checkCommandLevel(v), pl.checkDispensable(p, r)); err != nil {
		return err
	}
	if !pl.scheduler(v).admits(pl.transferOf(v, shard, hostID)) {
		return code.New(code.LimitReached, "the hosts of shard %d take part in as many moves as they may: wait until "+
			"one has ended", shard)
	}
	_, err = pl.Catalog.Change(ctx, &catalog.Reseat{Shard: shard, From: r.ID, ToHost: hostID})
	return err
}

// checkCommandLevel refuses while a host may not understand catalog.Reseat. A host of an older version would stop its
// replica of the catalog at that command.
//
// A rebuild and a change of the catalog's voters both need that command. A host stops counting after upgradeSilences.
func (pl *Planner) checkCommandLevel(v *catalog.View) error {
	if v.Level() > catalog.CommandLevel {
		return nil // No such host can read this catalog.
	}
	for _, host := range v.Hosts() {
		if host.ID == pl.Roster.Self() || pl.CommandLevel(host.ID) >= catalog.CommandLevel {
			continue
		}
		if !pl.silentFor(host.ID, upgradeSilences*pl.Roster.Silence()) {
			return code.New(code.MutationFenced, "host %d has not said that its version knows this command: "+
				"start it, or upgrade it, first", host.ID)
		}
	}
	return nil
}

// checkDispensable refuses a rebuild for which the shard's leader would wait. The other replicas that run must form a
// quorum with a full replica.
func (pl *Planner) checkDispensable(p catalog.Placement, r catalog.Replica) error {
	voters, running, full := 0, 0, 0
	for _, o := range p.Seats() {
		if o.ID == r.ID || !o.Votes() && o.State != catalog.ReplicaLost {
			continue
		}
		voters++
		if pl.Roster.Runs(p.Shard, o.ID, o.HostID) && !slices.Contains(pl.Roster.DownHosts(), o.HostID) {
			running++
			if o.Birth != catalog.BirthWitness {
				full++
			}
		}
	}
	switch need := quorumWithout(voters); {
	case full == 0:
		return code.New(code.ReplicaNeeded, "no other full replica of shard %d runs: the one on host %d may be the "+
			"last with its messages", p.Shard, r.HostID)
	case running < need:
		return code.New(code.ReplicaNeeded, "%d of the %d other voters of shard %d run, and it takes %d to go on "+
			"without the replica on host %d", running, voters, p.Shard, need, r.HostID)
	}
	return nil
}
