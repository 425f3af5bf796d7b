//go:build sim && linux && amd64

package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/tierq/tierq/internal/memnet"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/sim/internal/disk"
)

// grayStories are stories of hosts that answer and do no work. Their users have less patience than those of progress.
var grayStories = map[string]func(*run){
	// The disk of a leader and home hangs. Its work leaves, and returns after the recovery.
	"hung-home": func(r *run) {
		u := watched(r, "FFW")
		q := u.queues[0]
		h := u.leaderOf(q)
		u.moveHome(q, h)
		h.Drive.Hung = true
		time.Sleep(12 * sec)
		if _, err := h.getAt(context.Background(), apiPort, "/health"); err == nil {
			u.fail("progress: a host with a hung disk passes its health check")
		}
		u.mendDisk(h)
		u.within(70*sec, "recovery: work does not return", func(ctx context.Context) error {
			if home, leader := u.homeOf(ctx, q), u.leaderOf(q); home != h || leader != h {
				return fmt.Errorf("the home is %v, and %v leads", home, leader)
			}
			return nil
		})
		u.verify()
	},

	// The full hosts do not reach each other. Each leads a partition, and a home is on the far side of its leader.
	"cut-between-full-hosts": func(r *run) {
		u := watched(r, "FFW")
		q, a, b := u.queues[0], u.hosts[0], u.hosts[1]
		u.moveHome(q, u.others(u.leaderOf(q))[0])
		link := memnet.Link{From: a.IP, To: b.IP}
		u.cut([]memnet.Link{link, link.Reverse()}, 12*sec)
		u.verify()
	},

	// A leader's peer port is cut both ways. Raft still works, so no election takes its lead.
	"leader-without-peer-port": func(r *run) {
		u := watched(r, "FFF")
		u.patience = progressWithin
		link := memnet.Link{From: u.leaderOf(u.queues[0]).IP, Port: peerPort}
		u.cut([]memnet.Link{link, link.Reverse()}, 14*sec)
		u.verify()
	},

	// The same, before the leader has reported its new shard.
	"new-leader-without-peer-port": func(r *run) {
		u := newUsers(newFleet(r, plainSettings("FFF", disk.Ordered)))
		u.open()
		u.watchHosts()
		leader := u.leaderOf(&queue{name: balancedQueue})
		u.cut([]memnet.Link{{From: leader.IP, Port: peerPort}}, 14*sec)
		u.verify()
	},

	// The Go client does not reach a home that the fleet finds healthy.
	"home-without-api-port": func(r *run) {
		cutAPIPort(r, func(in memnet.Link) []memnet.Link { return []memnet.Link{in, in.Reverse()} })
	},

	// The same, but the pings of that home still arrive.
	"home-that-hears-no-client": func(r *run) {
		cutAPIPort(r, func(in memnet.Link) []memnet.Link { return []memnet.Link{in} })
	},

	// The home does not know yet that a stream is cut. Its one message must not go to that stream again and again.
	"stream-that-has-vanished": func(r *run) {
		u := newUsers(newFleet(r, plainSettings("FFW", disk.Ordered)))
		u.open()
		u.watchQueue(client.QueueSpec{Partitions: 1}, streaming, time.Hour)
		q := u.queues[0]
		u.moveHome(q, u.hosts[0])
		u.working.Go(func() {
			time.Sleep(3 * sec)
			u.publishInTime(q)
		})
		link := memnet.Link{To: u.hosts[0].IP, Port: apiPort}
		u.cut([]memnet.Link{link, link.Reverse()}, 18*sec)
		u.verify()
	},

	// One home's answers take longer than a poll stays at a home, and the other home always has messages.
	"far-home-beside-a-busy-one": func(r *run) {
		u := newUsers(newFleet(r, plainSettings("FFF", disk.Ordered)))
		u.open()
		u.watchQueue(client.QueueSpec{Partitions: 2}, polling, 300*ms)
		q := u.queues[0]
		u.moveHome(q, u.hosts[0])
		_, err := u.client.MoveGroup(context.Background(), q.name, group, u.hosts[1].id, 1)
		u.must(err, "move a group")
		link := memnet.Link{To: u.hosts[0].IP, Port: apiPort}
		u.world.Net.SetDelay(link, 700*ms)
		u.world.Net.SetDelay(link.Reverse(), 700*ms)
		time.Sleep(15 * sec)
		u.verify()
	},

	// Each write of a leader's disk takes 300 ms, and a publish is soon as quick as before.
	"slow-leader": func(r *run) {
		u := watched(r, pick(r, "FFW", "FFF"))
		u.patience = progressWithin
		q := u.queues[0]
		h := u.leaderOf(q)
		u.moveHome(q, h)
		h.Drive.SyncTime = 300 * ms
		time.Sleep(10 * sec)
		began := time.Now()
		if u.send(q, 20); time.Since(began) > sec {
			u.fail("progress: 20 publishes take %v beside a slow disk", time.Since(began))
		}
		u.mendDisk(h)
		u.verify()
	},

	// A leader is 300 ms from its followers, which is not slow. A commit from a home on a follower takes twice that.
	"home-beside-a-far-leader": func(r *run) {
		u := watched(r, "FFF")
		u.patience = progressWithin
		leader := u.leaderOf(u.queues[0])
		u.moveHome(u.queues[0], u.others(leader)[0])
		link := memnet.Link{To: leader.IP, Port: raftPort}
		u.world.Net.SetDelay(link, 150*ms)
		u.world.Net.SetDelay(link.Reverse(), 150*ms)
		time.Sleep(30 * sec)
		u.verify()
	},

	// A link between two full hosts loses packets. Its connections stall for seconds, each at its own time.
	"lossy-link": func(r *run) {
		u := watched(r, pick(r, "FFW", "FFF"))
		u.patience = progressWithin
		u.watchQueue(client.QueueSpec{Partitions: 1}, pick(r, streaming, polling), 12*sec)
		time.Sleep(u.upTo(8 * sec))
		from := pick(r, u.hosts[:2]...)
		link := memnet.Link{From: from.IP, To: u.others(from)[0].IP, Port: pick[uint16](r, 0, 0, raftPort)}
		for _, l := range pick(r, []memnet.Link{link}, []memnet.Link{link, link.Reverse()}) {
			u.world.Net.SetLoss(l, 0.3)
			time.AfterFunc(25*sec, func() { u.world.Net.SetLoss(l, 0) })
		}
		time.Sleep(25 * sec)
		u.verify()
	},

	// All links of a host lose packets, those with its clients too. A balancer turns away from it.
	"lossy-host": func(r *run) {
		u := watched(r, "FFF")
		u.patience = progressWithin
		u.watchQueue(client.QueueSpec{Partitions: 1}, pick(r, streaming, polling), 6*sec)
		time.Sleep(u.upTo(4 * sec))
		h := pick(r, u.hosts...)
		link := memnet.Link{From: h.IP}
		for _, l := range []memnet.Link{link, link.Reverse()} {
			u.world.Net.SetLoss(l, 0.3)
			time.AfterFunc(16*sec, func() { u.world.Net.SetLoss(l, 0) })
		}
		time.Sleep(17 * sec)
		if _, err := h.getAt(context.Background(), apiPort, "/health"); err == nil {
			u.fail("progress: a host that has just lost many packets passes its health check")
		}
		u.verify()
	},

	// A leader's disk hangs, and its shard goes cold under the next leader. The stalled host still forwards its callers.
	"shard-cools-beside-a-hung-leader": func(r *run) {
		s := plainSettings("FFF", disk.Ordered)
		s.config.Cold = coolsAtOnce
		u, _ := withMessages(r, s)
		u.must(u.client.EnsureQueue(context.Background(), balancedQueue, client.QueueSpec{Partitions: 1}), "create")
		publishAt := func(h *host) {
			u.within(5*sec, "progress: a host takes no publish", func(ctx context.Context) error {
				return (&balancedUser{users: u, host: h}).publishAt(ctx, 0)
			})
		}
		publishAt(u.hosts[0])
		h := u.leaderOf(&queue{name: balancedQueue})
		publishAt(h)
		h.Drive.Hung = true
		publishAt(u.others(h)[0])
		time.Sleep(10 * sec)
		publishAt(h)
		u.mendDisk(h)
		u.verify()
	},

	// The witness is 300 ms away, a full host is down, and a pause of the witness makes the partition read-only.
	"far-witness": func(r *run) {
		u, q := withMessages(r, plainSettings("FFW", disk.Ordered))
		witness := u.hosts[2]
		u.world.Net.SetDelay(memnet.Link{From: witness.IP}, 150*ms)
		u.world.Net.SetDelay(memnet.Link{To: witness.IP}, 150*ms)
		u.kill(u.hosts[0])
		u.send(q, 2)
		witness.Freeze()
		time.AfterFunc(600*ms, witness.Thaw)
		u.send(q, 1)
		began := time.Now()
		if u.send(q, 16); time.Since(began) > 8*sec {
			u.fail("progress: 16 publishes take %v beside a far witness", time.Since(began))
		}
		u.verify()
	},

	// A leader hears nobody, and its entries reach only the witness. The follower must still be able to replace it.
	"leader-that-only-the-witness-hears": func(r *run) {
		u, _ := withMessages(r, plainSettings("FFW", disk.Ordered))
		u.must(u.client.EnsureQueue(context.Background(), balancedQueue, client.QueueSpec{Partitions: 1}), "create")
		publishAt := func(h *host) func(context.Context) error {
			return func(ctx context.Context) error { return (&balancedUser{users: u, host: h}).publishAt(ctx, 0) }
		}
		time.Sleep(5 * sec)
		leader := u.leaderOf(&queue{name: balancedQueue})
		follower := u.hosts[slices.IndexFunc(u.hosts, func(h *host) bool { return h.full && h != leader })]
		u.within(recoveryTime, "recovery: publishes fail", publishAt(leader))
		time.Sleep(sec)
		u.operating.Go(func() {
			u.cut([]memnet.Link{
				{To: leader.IP, Port: raftPort}, {To: leader.IP, Port: peerPort}, {From: leader.IP, To: follower.IP},
			}, 12*sec)
		})
		time.Sleep(10 * ms)
		_ = attempt(sec, publishAt(leader)) // It cannot commit.
		u.within(5*sec, "progress: the follower does not take over", publishAt(follower))
		u.operating.Wait()
		u.verify()
	},

	// Both full hosts are so short of CPU that they pause for longer than the usual election timeout. No leader changes.
	// Once the overload has ended, a frozen leader is replaced as quickly as ever.
	"overloaded-hosts": func(r *run) {
		u, q := withMessages(r, plainSettings("FFW", disk.Ordered))
		time.Sleep(10 * sec) // The leader is balanced.
		u.send(q, 1)
		at, err := u.client.LocateQueue(context.Background(), q.name)
		u.must(err, "locate %s", q.name)
		shard := at.Partitions[0].Shard
		leaders := len(u.leaders[shard])
		for _, pause := range append(slices.Repeat([]time.Duration{250 * ms}, 3), 1200*ms, 900*ms, 1200*ms, 700*ms) {
			for _, h := range u.fullHosts() {
				h.Freeze()
				time.Sleep(pause)
				h.Thaw()
				time.Sleep(100 * ms)
			}
			u.send(q, 1)
		}
		if got := u.leaders[shard][leaders:]; len(got) > 0 {
			u.fail("progress: overloaded hosts elect the leaders %v", got)
		}

		time.Sleep(20 * sec)
		u.send(q, 1)
		leader := u.leaderOf(q)
		leaders = len(u.leaders[shard])
		leader.Freeze()
		if time.Sleep(1500 * ms); len(u.leaders[shard]) == leaders {
			u.fail("progress: the election timeout stays long after an overload")
		}
		leader.Thaw()
		u.verify()
	},

	// A second tenant takes a backup while the host that led its queue is sick.
	"backup-beside-a-sick-host": func(r *run) {
		u := newUsers(newFleet(r, plainSettings(pick(r, "FFW", "FFF"), disk.Ordered)))
		u.open()
		u.inTenant("second")
		u.watchQueue(client.QueueSpec{Partitions: 2, Log: true, RetainAge: time.Hour}, streaming, 500*ms)
		time.Sleep(8 * sec)
		q := u.queues[0]
		h := u.leaderOf(q)
		u.moveHome(q, h)
		u.operating.Go(func() {
			time.Sleep(u.upTo(8 * sec))
			u.within(2*progressWithin, "progress: no backup beside a sick host", func(ctx context.Context) error {
				return u.save(ctx, q)
			})
		})
		u.anyOf(grayFaults).do(u.fleet, h, 30*sec)
		u.start(u.hosts...)
		u.awaitCurrent()
		u.verify()
	},

	// A leader's clock jumps by 8 h, and the leader hands over as soon as that clock is refused.
	"leader-with-a-refused-clock": func(r *run) {
		u := watched(r, "FFW")
		h := u.leaderOf(u.queues[0])
		u.moveHome(u.queues[0], h)
		u.setClock(h, 8*time.Hour)
		time.Sleep(25 * sec)
		u.setClock(h, 0)
		u.verify()
	},
}

// watched returns a fleet whose users wait for 5 s at most, at the Go client and at each host.
func watched(r *run, shape string) *users {
	u := newUsers(newFleet(r, plainSettings(shape, disk.Ordered)))
	u.patience = 5 * sec
	u.open()
	u.watchQueue(client.QueueSpec{Partitions: 2}, streaming, 500*ms)
	u.watchHosts()
	time.Sleep(8 * sec)
	return u
}

// cutAPIPort cuts links of a home's API port. links gets the way in.
func cutAPIPort(r *run, links func(in memnet.Link) []memnet.Link) {
	u := watched(r, "FFF")
	u.patience = progressWithin
	u.moveHome(u.queues[0], u.hosts[0])
	u.cut(links(memnet.Link{To: u.hosts[0].IP, Port: apiPort}), 14*sec)
	u.verify()
}

// moveHome makes h the group's home in the first partition.
func (u *users) moveHome(q *queue, h *host) {
	u.within(recoveryTime, "recovery: a group does not move", func(ctx context.Context) error {
		_, err := u.client.MoveGroup(ctx, q.name, group, h.id, 0)
		return err
	})
	time.Sleep(2 * sec)
}

// homeOf returns the group's home in the first partition; nil if that is not known now.
func (u *users) homeOf(ctx context.Context, q *queue) *host {
	groups, _ := u.client.ListGroups(ctx, q.name)
	if len(groups) == 0 || groups[0].HomeHost == 0 {
		return nil
	}
	return u.hosts[groups[0].HomeHost-1]
}
