//go:build sim && linux && amd64

package main

import (
	"time"

	"github.com/tierq/tierq/internal/memnet"
	"github.com/tierq/tierq/test/sim/internal/disk"
)

// These scenarios boot a host with a wrong clock. Their logs keep messages for less than the hour by which one command
// can move a partition's clock, so a single wrong timestamp removes a message, and verify misses it.
const (
	shortRetention = 30 * time.Minute
	wrongBy        = 400 * 24 * time.Hour
)

var bootClockStories = map[string]func(*run){
	// The server has the list of its future fleet, and still holds the whole catalog.
	"wrong-clock-while-growing": func(r *run) {
		u := newUsers(newFleet(r, plainSettings("FFW", disk.Strict)))
		u.send(u.halfGrown(), 5)
		u.bootWithClock(u.hosts[0], wrongBy, 3*sec)
		u.growSingle()
		u.verify()
	},

	// No other host will ever tell the server that its clock is wrong.
	"wrong-clock-at-a-single-server": func(r *run) {
		u := newUsers(newFleet(r, plainSettings("F", disk.Strict)))
		u.open()
		u.send(u.awaitQueue(u.shortLog()), 5)
		u.bootWithClock(u.hosts[0], wrongBy, 0)
		u.verify()
	},

	// A delay that counts from a clock far ahead would not end for 400 days.
	"delay-from-a-wrong-clock": func(r *run) {
		u := newUsers(newFleet(r, plainSettings("F", disk.Strict)))
		u.open()
		q := u.awaitQueue(u.shortLog())
		u.send(q, 1)
		u.working.Go(func() {
			time.Sleep(3 * sec)
			u.send(q, 100) // Some of these have a delay.
		})
		u.bootWithClock(u.hosts[0], wrongBy, 0)
		u.verify()
	},

	// A message that is published by a clock far behind must not count as old once the clock is right.
	"slow-clock-after-a-long-stop": func(r *run) {
		u := newUsers(newFleet(r, plainSettings(pick(r, "F", "FFW"), disk.Strict)))
		u.open()
		u.awaitQueue(u.shortLog())
		time.Sleep(2 * sec)
		u.powerOff(u.hosts...)
		time.Sleep(2 * shortRetention)
		u.bootWithClock(u.hosts[0], -wrongBy, 2*sec)
		u.verify()
	},
}

// sweepBootClock prepares a boot with a wrong clock. The seed picks the fleet, the error and the time until the first
// comparison of clocks.
func sweepBootClock(r *run) (*users, func()) {
	u := newUsers(newFleet(r, r.anySettings("F", "FFW", "FFW", "FFF")))
	grows := len(u.hosts) == 3 && u.oneIn(2)
	var q *queue
	if grows {
		q = u.halfGrown()
	} else {
		u.open()
		q = u.awaitQueue(u.shortLog())
	}
	u.send(q, 5)
	return u, func() {
		u.bootWithClock(u.hosts[0], pick(r, 50*time.Minute, wrongBy, wrongBy, -wrongBy), u.upTo(4*sec))
		if grows {
			u.growSingle()
		}
	}
}

func (u *users) shortLog() workload {
	w := u.plainWorkload()
	w.spec.RetainAge = shortRetention
	return w
}

// halfGrown runs the first host as a single server with a queue, and gives all hosts the fleet's list for their next
// start.
func (u *users) halfGrown() *queue {
	all := u.config.Hosts
	u.config.Single, u.config.Hosts = true, all[:1]
	u.start(u.hosts[0])
	q := u.awaitQueue(u.shortLog())
	u.config.Single, u.config.Hosts = false, all
	return q
}

// bootWithClock cuts the power of all hosts, and boots h with a clock that is off until NTP corrects it. The other
// hosts' clocks reach h only after a delay, while Raft works. A producer publishes to each queue meanwhile.
func (u *users) bootWithClock(h *host, offset, unheard time.Duration) {
	time.Sleep(2 * sec) // A host records its time within a second of its first start.
	u.powerOff(u.hosts...)
	u.say("fault", "%v boots with a clock that is off by %v, and compares it after %v", h, offset, unheard)
	u.setClock(h, offset)
	u.start(u.hosts...)
	for _, q := range u.live() {
		u.working.Go(func() { u.send(q, 3) })
	}
	out := memnet.Link{From: h.IP, Port: peerPort}
	u.cut([]memnet.Link{out, {To: h.IP, Port: peerPort}}, unheard)
	time.Sleep(8 * sec)
	u.setClock(h, 0)
}
