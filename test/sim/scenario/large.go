//go:build sim && linux && amd64

package main

import (
	"slices"
	"strings"
	"time"

	"github.com/tierq/tierq/queue/client"
)

// largeScenarios have fleets with hosts to spare, and damage that lasts.
var largeScenarios = map[string]func(*run){
	"fleet": largeFleet,

	"story/repair-beside-dead-partitions": repairBesideDeadPartitions,
	"story/forwarding-beside-dead-hosts":  forwardingBesideDeadHosts,
	"story/new-queues-avoid-a-full-disk":  newQueuesAvoidAFullDisk,
	"story/rebalance-skips-a-full-disk":   rebalanceSkipsAFullDisk,

	"scale/twenty-hosts":  func(r *run) { lastingDamage(r, 20) },
	"scale/hundred-hosts": func(r *run) { lastingDamage(r, 100) },
	"scale/repair-time":   repairTime,
}

// largeFleet has seven to nine hosts. One or two of them never return, and a disk may stay full. Passing faults come
// before and between these.
func largeFleet(r *run) {
	s := r.anySettings("FFFFFFF", "FFFFFFF", "FFFFFFFF", "FFFFFFFFF", "FFWFFWF", "FFWFFWFF")
	d := newDamagedFleet(r, s, pick(r, 0, 0, 3, 4))
	d.open()
	d.oneAtATime = true
	for i := range 8 {
		w := d.anyWorkload(pick(r, 4*sec, 12*sec))
		w.spec.StrictDurability, w.letters = false, false // Both would need the dead hosts of another partition.
		if i%2 == 1 && strings.Contains(s.shape, "W") {
			w.spec.Replicas, w.spec.Witnesses = 2, 1
		} else if i == 0 && d.config.Hosts[0].Domain == "" {
			w.spec.Replicas = 5
		}
		d.awaitQueue(w)
	}
	for range pick(r, 1, 2, 2) {
		if d.oneIn(2) {
			d.anyFault()
			d.awaitCalm()
		}
		h := pick(r, d.hosts...)
		d.lose(h)
		time.Sleep(d.upTo(pick(r, sec, 10*sec)))
		if s.config.RepairAfter == 0 || d.oneIn(4) {
			d.declareLost(h)
		}
		time.Sleep(d.upTo(pick(r, ms, sec))) // The next fault meets the repair's moves.
	}
	if d.oneIn(2) {
		d.fill(pick(r, d.fullHosts()...))
	}
	d.awaitRepaired()
	d.checkNewQueues(4)
	d.rebalance()
	d.verifySurvivors()
}

// steadyFleet starts full hosts with quick disks, and creates queues that only the scenario publishes to.
func steadyFleet(r *run, s settings, zones, queues int) *damagedFleet {
	s.syncTime, s.latency = ms, ms/2
	d := newDamagedFleet(r, s, zones)
	d.open()
	d.addSteadyQueues(queues)
	return d
}

func (d *damagedFleet) addSteadyQueues(n int) (queues []*queue) {
	for range n {
		q := d.awaitQueue(workload{consumer: streaming, spec: client.QueueSpec{Partitions: 1}})
		q.steady, queues = true, append(queues, q)
	}
	return queues
}

// repairBesideDeadPartitions loses the two hosts that share the most partitions. Those partitions have no quorum, and
// must not keep the others from their repair.
func repairBesideDeadPartitions(r *run) {
	d := steadyFleet(r, settings{shape: "FFFFFFF"}, 0, 28)
	pair := d.closestPair()
	d.lose(pair...)
	d.declareLost(pair...)
	d.awaitRepaired()
	d.verifySurvivors()
}

// closestPair returns the two hosts that share the most partitions.
func (d *damagedFleet) closestPair() (pair []*host) {
	most := 0
	partitions := d.partitions()
	for i, a := range d.hosts {
		for _, b := range d.hosts[:i] {
			shared := slices.DeleteFunc(slices.Clone(partitions), func(p placed) bool { return !p.on(a) || !p.on(b) })
			if len(shared) > most {
				pair, most = []*host{a, b}, len(shared)
			}
		}
	}
	d.say("check", "%v share %d partitions", pair, most)
	return pair
}

func newQueuesAvoidAFullDisk(r *run) {
	d := steadyFleet(r, settings{shape: "FFFF"}, 0, 0)
	d.fill(d.hosts[3])
	d.checkNewQueues(8)
	d.verifySurvivors()
}

// rebalanceSkipsAFullDisk has a host that is both empty and short of space.
func rebalanceSkipsAFullDisk(r *run) {
	d := steadyFleet(r, settings{shape: "FFFF"}, 0, 0)
	h := d.hosts[3]
	d.drain(h, false)
	d.addSteadyQueues(8)
	d.fill(h)
	d.drain(h, true)
	d.rebalance()
	d.verifySurvivors()
}
