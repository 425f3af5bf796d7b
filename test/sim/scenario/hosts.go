//go:build sim && linux && amd64

package main

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/tierq/tierq/host/catalog"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

// A procedure of the runbook changes the hosts of a fleet, while faults hit it.
type procedure struct {
	shapes []string
	// begin runs on the healthy fleet, and returns the steps that run beside the faults.
	begin func(u *users) (steps func())
}

var procedures = map[string]procedure{
	"join-and-rebalance": {[]string{"FFW", "FFF", "FFF", "FFWF"}, func(u *users) func() { return u.joinAndRebalance }},
	"replace-lost": {[]string{"FFW", "FFW", "FFF", "FFWF", "FFFFF"}, func(u *users) func() {
		h := pick(u.run, u.hosts...)
		u.powerOff(h)
		u.retire(h)
		return func() { u.replaceLost(h) }
	}},
	"replace-drained": {[]string{"FFW", "FFW", "FFF", "FFWF"}, func(u *users) func() {
		h := pick(u.run, u.hosts...)
		return func() {
			u.beginDrain(h)
			u.addHost(h.full)
			u.removeDrained(h)
		}
	}},
	"to-three": {[]string{"FFW"}, func(u *users) func() {
		witness := u.hosts[2]
		return func() {
			u.addHost(true)
			u.layOutAll(layout{3, 0})
			u.beginDrain(witness)
			u.removeDrained(witness)
		}
	}},
	"to-witness": {[]string{"FFF"}, func(u *users) func() {
		h := pick(u.run, u.hosts...)
		return func() {
			u.addHost(false)
			u.beginDrain(h)
			u.layOutAll(layout{2, 1})
			u.removeDrained(h)
		}
	}},
	"to-witness-with-a-loss": {[]string{"FFF"}, func(u *users) func() {
		h := pick(u.run, u.hosts...)
		stayers := u.others(h)
		u.addHost(false)
		u.loseStayer(h, stayers)
		return func() { u.removeDrained(h) }
	}},
	"forced-recovery": {[]string{"FFW", "FFF"}, (*users).forceRecovery},
	"cancel-layouts":  {[]string{"FFWF", "FFWF", "FFWFFF"}, func(u *users) func() { return u.cancelLayouts }},
}

// anyProcedure is the scenario "hosts".
func anyProcedure(r *run) { withProcedure(r, pick(r, slices.Sorted(maps.Keys(procedures))...)) }

func withProcedure(r *run, name string) {
	r.count("procedure: " + name)
	r.say("admin", "the procedure is %s", name)
	u := newUsers(newFleet(r, r.anySettings(procedures[name].shapes...)))
	u.open()
	u.awaitQueue(u.anyWorkload(2 * sec))
	u.awaitQueue(workload{pause: 12 * sec, consumer: streaming, spec: client.QueueSpec{Partitions: 2}})
	u.awaitQueue(workload{consumer: streaming, spec: client.QueueSpec{Partitions: 1}}) // It stays empty.
	time.Sleep(2*sec + u.upTo(2*sec))
	u.awaitCurrent()
	u.operating.Go(procedures[name].begin(u))
	u.shake(3)
	u.operating.Wait()
	u.verify()
}

func (u *users) joinAndRebalance() {
	for range pick(u.run, 1, 2) {
		u.addHost(true)
	}
	u.step("rebalance", func(ctx context.Context) error {
		plan, err := u.client.Rebalance(ctx, false)
		if plan.GetUnderWay() > 0 {
			return fmt.Errorf("%v", plan)
		}
		return err
	})
}

// cancelLayouts changes and cancels the layout of all queues faster than the fleet can follow.
func (u *users) cancelLayouts() {
	for range 10 {
		cancel := &tierqv1.LayoutChange{Cancel: true}
		to := pick(u.run, u.anyLayout().change(), u.anyLayout().change(), cancel)
		err := attempt(5*sec, func(ctx context.Context) error { return errorOf(u.client.ChangeFleetLayout(ctx, to)) })
		u.say("admin", "queue configure --all %v: %v", to, err)
		u.checkError("a change of all layouts", err, code.NoPlacement)
		time.Sleep(u.upTo(pick(u.run, 500*ms, 4*sec)))
	}
}

// loseStayer begins a change from three full replicas to 2 + 1, and cuts the power of a host that is to stay, at the
// last moment at which the fleet must notice: the entry that adds a shard's witness is on its way, and does not commit
// for some seconds. The replica on the leaving host is then the second copy, so it must not be removed.
func (u *users) loseStayer(leaving *host, stayers []*host) {
	changes := make(chan memberChange, 1<<12)
	u.onChange = func(c memberChange) { changes <- c } // The leader's process must not do the work.
	defer func() { u.onChange = nil }()
	u.operating.Go(func() {
		u.beginDrain(leaving)
		u.layOutAll(layout{2, 1})
	})
	var added memberChange
	for timeout := time.After(recoveryTime); added.Type != raftpb.AddWitness || added.shard == catalog.ShardID; {
		select {
		case added = <-changes:
		case <-timeout:
			u.fail("recovery: no shard gets a witness")
		}
	}
	lost, slow := stayers[0], leaving
	if lost.Name == added.leader {
		lost = stayers[1]
	} else if slow.Name == added.leader {
		slow = stayers[1]
	}
	old := leaving.replicaOf(added.shard)
	u.powerOff(lost)
	u.say("fault", "%v frozen", slow)
	slow.Freeze()
	time.Sleep(3 * sec)
	slow.Thaw()
	time.Sleep(5 * sec)
	for len(changes) > 0 {
		if c := <-changes; c.shard == added.shard && c.Type == raftpb.RemoveNode && c.ReplicaID == old {
			u.fail("safety: the replica of shard %d on %v is removed while %v is down", c.shard, leaving, lost)
		}
	}
	u.start(lost)
}

// replicaOf returns the id of the replica of a shard that a host's log holds, or 0.
func (h *host) replicaOf(shard uint64) uint64 {
	for _, r := range h.readLog().Replicas {
		if r.ShardID == shard && !r.Removed {
			return r.ReplicaID
		}
	}
	return 0
}
