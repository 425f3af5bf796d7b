//go:build sim && linux && amd64

package main

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/tierq/tierq/node"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// damagedFleet is a fleet with faults that never end. Its checks say what users may expect all the same, and work that
// out from the faults and the failure domains, not from the fleet's own plans.
type damagedFleet struct {
	*users
	// dead has the hosts that never return, by id. They are no longer in hosts, so nothing starts them.
	dead map[uint64]bool
	// filled is the host whose disk stays nearly full, or nil.
	filled *host
}

// newDamagedFleet deals the hosts to so many zones. With 0 each host is a failure domain of its own.
func newDamagedFleet(r *run, s settings, zones int) *damagedFleet {
	f := newFleet(r, s)
	for i := 0; zones > 0 && i < len(f.hosts); i++ {
		f.config.Hosts[i].Domain = fmt.Sprint("zone-", i%zones)
	}
	r.say("fleet", "%d zones", zones)
	return &damagedFleet{users: newUsers(f), dead: map[uint64]bool{}}
}

func (d *damagedFleet) configOf(id uint64) node.HostConfig { return d.config.Hosts[id-1] }

func (d *damagedFleet) domainOf(id uint64) string {
	if domain := d.configOf(id).Domain; domain != "" {
		return domain
	}
	return fmt.Sprint("host ", id)
}

// lose cuts the power of hosts for good.
func (d *damagedFleet) lose(hosts ...*host) {
	d.powerOff(hosts...)
	d.say("fault", "%v will never return", hosts)
	for _, h := range hosts {
		d.count("fault: a host never returns")
		d.dead[h.id] = true
	}
	d.hosts = slices.DeleteFunc(slices.Clone(d.hosts), func(h *host) bool { return d.dead[h.id] })
	d.home = nil
}

func (d *damagedFleet) declareLost(hosts ...*host) {
	for _, h := range hosts {
		d.say("admin", "%v is declared lost", h)
		d.within(recoveryTime, "recovery: a host cannot be declared lost", func(ctx context.Context) error {
			_, err := d.client.RemoveHost(ctx, h.id, true)
			return err
		})
	}
}

func (d *damagedFleet) drain(h *host, cancel bool) {
	d.within(recoveryTime, "recovery: a drain cannot be changed", func(ctx context.Context) error {
		return d.client.DrainHost(ctx, h.id, cancel)
	})
}

// fill lets other files take a host's disk, up to half of low_space_bytes, and waits until the fleet has noticed.
func (d *damagedFleet) fill(h *host) {
	d.say("fault", "the disk of %v is nearly full for good", h)
	d.count("fault: a disk stays full")
	h.Disk.Capacity, d.filled = h.Disk.Used()+512<<20, h
	time.Sleep(3 * sec)
}

// placed is a partition and its replicas.
type placed struct {
	*tierqv1.Partition
	queue *queue
}

func (p placed) on(h *host) bool {
	return h != nil && slices.ContainsFunc(p.Replicas, func(r *tierqv1.Replica) bool { return r.Host == h.id })
}

// eachQueue calls do for many queues at once.
func (d *damagedFleet) eachQueue(do func(*queue)) {
	for some := range slices.Chunk(d.live(), 200) {
		var all sync.WaitGroup
		for _, q := range some {
			all.Go(func() { do(q) })
		}
		all.Wait()
	}
}

func (d *damagedFleet) partitions() (all []placed) {
	d.eachQueue(func(q *queue) {
		d.within(recoveryTime, "recovery: a queue cannot be located", func(ctx context.Context) error {
			at, err := d.client.LocateQueue(ctx, q.name)
			for _, p := range at.GetPartitions() {
				all = append(all, placed{p, q})
			}
			return err
		})
	})
	return all
}

// survivors returns a partition's replicas on hosts that live.
func (d *damagedFleet) survivors(p placed) []*tierqv1.Replica {
	return slices.DeleteFunc(slices.Clone(p.Replicas), func(r *tierqv1.Replica) bool { return d.dead[r.Host] })
}

// hasQuorum counts a replica without a vote as a voter only if its host is dead, because its promotion may have been
// committed and not reported.
func (d *damagedFleet) hasQuorum(p placed) bool {
	living := d.survivors(p)
	dead := len(p.Replicas) - len(living)
	living = slices.DeleteFunc(living, func(r *tierqv1.Replica) bool { return r.Role == "non-voting" })
	return len(living) > dead
}

// spareHost returns a host that could replace a partition's replica; 0 if there is none.
func (d *damagedFleet) spareHost(p placed, leaves *tierqv1.Replica) uint64 {
	for _, h := range d.hosts {
		taken := slices.ContainsFunc(p.Replicas, func(r *tierqv1.Replica) bool {
			return r.Host == h.id || r != leaves && d.domainOf(r.Host) == d.domainOf(h.id)
		})
		if !taken && h != d.filled && h.full == (leaves.Role != "witness") {
			return h.id
		}
	}
	return 0
}

// unrepaired returns an error if a partition with a quorum has a dead replica that a host could replace, or still has
// a move. It also returns an error if the fleet shows a move of a partition without a quorum as anything but blocked.
func (d *damagedFleet) unrepaired(ctx context.Context) error {
	list, err := d.client.ListHosts(ctx)
	if err != nil {
		return err
	}
	moving := map[uint64]*tierqv1.ReplicaMove{}
	for _, m := range list.Moves {
		if m.Step != "blocked" {
			moving[m.Shard] = m
		}
	}
	for _, p := range d.partitions() {
		for _, r := range p.Replicas {
			if to := d.spareHost(p, r); d.dead[r.Host] && to != 0 && d.hasQuorum(p) {
				return fmt.Errorf("%s/%d has a quorum, and host %d could replace host %d: %v; repairs %v", p.queue.name,
					p.Number, to, r.Host, list.Moves, list.Repairs)
			}
		}
	}
	if len(moving) > 0 {
		return fmt.Errorf("moves that are not blocked: %v", moving)
	}
	return nil
}

func (d *damagedFleet) awaitRepaired() {
	d.within(recoveryTime, "recovery: a partition is not repaired", d.unrepaired)
	d.say("check", "all that can be repaired is repaired")
}

// awaitCalm waits until a passing fault is over: all hosts are ready, and no replica moves or lags. The loss of a host
// right after another fault could otherwise take the only copy of an entry.
func (d *damagedFleet) awaitCalm() {
	d.awaitReady(d.hosts...)
	d.within(recoveryTime, "recovery: a replica lags", func(ctx context.Context) error {
		for _, p := range d.partitions() {
			if slices.ContainsFunc(p.Replicas, func(r *tierqv1.Replica) bool { return d.dead[r.Host] }) {
				continue
			}
			at, err := d.client.DescribeQueue(ctx, p.queue.name)
			if err != nil {
				return err
			}
			if state := at.Partitions[p.Number]; state.QuorumState != 0 || state.DataCopies < 2 {
				return fmt.Errorf("%s: %v", p.queue.name, state)
			}
		}
		return nil
	})
}

// domainsWithRoom counts the failure domains that have a live full host with room.
func (d *damagedFleet) domainsWithRoom() int {
	domains := map[string]bool{}
	for _, h := range d.fullHosts() {
		if h != d.filled {
			domains[d.domainOf(h.id)] = true
		}
	}
	return len(domains)
}

// checkNewQueues creates queues. Each must accept its first publish, if enough hosts have room.
func (d *damagedFleet) checkNewQueues(n int) {
	if d.domainsWithRoom() < 3 {
		return
	}
	for _, q := range d.addSteadyQueues(n) {
		d.checkAccepts(q, "placement: a new queue refuses publishes although three hosts have room")
	}
}

func (d *damagedFleet) checkAccepts(q *queue, otherwise string) {
	d.within(recoveryTime, otherwise, func(ctx context.Context) error {
		_, err := d.publish(ctx, q, 1)
		if code.Is(err, code.StorageHighWatermark) {
			d.fail("%s: %s: %v", otherwise, q.name, err)
		}
		return err
	})
}

// rebalance does what `tierq rebalance` does to replicas. Afterwards the full disk may only have the replicas that
// cannot leave it.
func (d *damagedFleet) rebalance() {
	d.within(2*recoveryTime, "recovery: a rebalance does not end", func(ctx context.Context) error {
		r, err := d.client.Rebalance(ctx, false)
		if r.GetUnderWay() > 0 {
			err = fmt.Errorf("%v", r)
		}
		return err
	})
	d.count("operation: rebalance")
	for _, p := range d.partitions() {
		for _, r := range p.Replicas {
			if d.filled != nil && r.Host == d.filled.id && d.hasQuorum(p) && d.spareHost(p, r) != 0 {
				d.fail("placement: a rebalance leaves %s/%d on the full disk, although host %d has room", p.queue.name,
					p.Number, d.spareHost(p, r))
			}
		}
	}
}

// verifySurvivors is verify for the queues whose partitions all have a quorum. It gives up the other queues. A queue
// that is left on the full disk takes no publishes, but must deliver what it has.
func (d *damagedFleet) verifySurvivors() {
	d.quiet = true
	refusing := map[*queue]bool{}
	for _, p := range d.partitions() {
		refusing[p.queue] = refusing[p.queue] || p.on(d.filled)
		if !d.hasQuorum(p) {
			d.count("total: partitions that have lost their quorum for good")
			p.queue.deleted = true
			p.queue.end()
		}
	}
	d.eachQueue(func(q *queue) {
		if q.consumer == idle {
			go d.poll(q)
		}
		if !refusing[q] {
			d.checkAccepts(q, "recovery: a queue with a quorum takes no publish")
		}
		d.awaitFinished(q)
		d.checkLog(q)
		d.checkAccount(q)
		q.end()
	})
	d.awaitRepaired()
	d.say("check", "%d of %d queues work", len(d.live()), len(d.queues))
}
