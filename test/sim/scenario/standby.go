//go:build sim && linux && amd64

package main

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"time"

	"github.com/tierq/tierq/internal/memnet"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/test/sim/internal/disk"
	"github.com/tierq/tierq/test/sim/internal/machine"
)

// standbyStories are stories of a host that should not lead: a standby, or a leader behind bad links.
var standbyStories = map[string]func(*run){
	// Two near hosts and a standby 80 ms away are as quick as three near hosts, also after a rolling restart.
	"far-standby": func(r *run) {
		u := newUsers(newFleet(r, plainSettings("FFF", disk.Ordered)))
		u.open()
		timed := u.timedQueues()
		near := timed.medians()
		standby := u.farStandby()
		u.awaitOff(standby)
		timed.compare(near, "beside a far standby")
		watching := u.forbidLeading(standby)
		for _, i := range u.rand.Perm(len(u.hosts)) {
			u.terminate(u.hosts[i])
			u.open()
			time.Sleep(2 * sec)
		}
		timed.compare(near, "after a rolling restart")
		watching()
		u.verify()
	},

	// One near host at a time fails, in any way. The other near host can lead, so the standby does not.
	"standby-stays-back": func(r *run) {
		s := plainSettings("FFF", disk.Ordered)
		if r.oneIn(2) {
			s.config.Cold = coolsAtOnce
		}
		u := newUsers(newFleet(r, s))
		u.open()
		standby := u.farStandby()
		u.awaitOff(standby)
		watching := u.forbidLeading(standby)
		u.watchQueue(client.QueueSpec{Partitions: 2}, streaming, sec)
		u.watchQueue(client.QueueSpec{Partitions: 1}, polling, 15*sec)
		for _, stop := range []func(...*host){u.kill, u.powerOff, u.kill} {
			time.Sleep(3*sec + u.upTo(10*sec))
			stop(pick(r, u.others(standby)...))
			time.Sleep(4 * sec)
			u.open()
			u.awaitCurrent()
		}
		u.kill(standby)
		time.Sleep(4 * sec)
		u.open()
		time.Sleep(4 * sec)
		watching()
		u.verify()
	},

	// The only other full host dies. The standby leads and delivers, and gives both back when that host returns.
	"standby-steps-in": func(r *run) {
		u := newUsers(newFleet(r, plainSettings("FFW", disk.Ordered)))
		u.open()
		standby := u.farStandby()
		u.watchQueue(client.QueueSpec{Partitions: 2}, streaming, sec)
		u.awaitOff(standby)
		q, near := u.queues[0], u.others(standby)[0]
		_, err := u.client.MoveGroup(context.Background(), q.name, group, standby.id, 0)
		if !code.Is(err, code.InvalidArgument) || !strings.Contains(err.Error(), "--off") {
			u.fail("standby: a group is moved to a standby: %v", err)
		}
		pick(r, u.kill, u.powerOff)(near)
		time.Sleep(progressWithin + 2*sec)
		if u.leaderOf(q) != standby || u.homeOf(context.Background(), q) != standby {
			u.fail("standby: it has not taken over")
		}
		u.open()
		u.awaitOff(standby)
		u.verify()
	},

	// A leader on 2 + 1 loses packets to the witness, and then none reaches the other full host. If the leader went on
	// with the witness, that host could never take over.
	"lossy-leader-without-follower": func(r *run) {
		u := newUsers(newFleet(r, plainSettings("FFW", disk.Ordered)))
		u.open()
		u.watchQueue(client.QueueSpec{Partitions: 1}, streaming, 50*ms)
		time.Sleep(6 * sec)
		q := u.queues[0]
		leader := u.leaderOf(q)
		follower := u.others(leader)[0]
		lossy, cut := memnet.Link{From: leader.IP, To: u.hosts[2].IP}, memnet.Link{From: leader.IP, To: follower.IP}
		u.world.Net.SetLoss(lossy, 0.3)
		u.within(recoveryTime, "health: a lossy link is not found", func(ctx context.Context) error {
			st, err := u.client.FleetStatus(ctx)
			if err == nil && len(st.Hosts[leader.id-1].RaftSlowWith) == 0 {
				return errors.New(leader.Name)
			}
			return err
		})
		u.world.Net.Cut(cut)
		time.Sleep(progressWithin)
		if u.leaderOf(q) != follower {
			u.fail("progress: %v still leads behind its bad links", leader)
		}
		u.world.Net.SetLoss(lossy, 0)
		u.world.Net.Heal(cut)
		u.verify()
	},

	// All links of a leader on 2 + 1 lose packets. Only that leader has the entries that the other full host lacks.
	"lossy-leader": func(r *run) {
		u := watched(r, "FFW")
		u.patience = progressWithin
		u.watchQueue(client.QueueSpec{Partitions: 1}, pick(r, streaming, polling), 6*sec)
		time.Sleep(u.upTo(4 * sec))
		link := memnet.Link{From: pick(r, u.fullHosts()...).IP}
		u.say("fault", "loss of 0.3 on all links of %v", u.names([]memnet.Link{link}))
		for _, l := range []memnet.Link{link, link.Reverse()} {
			u.world.Net.SetLoss(l, 0.3)
			time.AfterFunc(25*sec, func() { u.world.Net.SetLoss(l, 0) })
		}
		time.Sleep(26 * sec)
		u.verify()
	},
}

// farStandby makes a full host a standby, and puts it at a round trip of 80 ms from all other machines.
func (u *users) farStandby() *host {
	h := pick(u.run, u.fullHosts()...)
	u.say("users", "%v becomes a far standby", h)
	u.world.Net.SetDelay(memnet.Link{From: h.IP}, 40*ms)
	u.world.Net.SetDelay(memnet.Link{To: h.IP}, 40*ms)
	u.within(recoveryTime, "standby: a host cannot be marked", func(ctx context.Context) error {
		return u.client.SetStandby(ctx, h.id, true)
	})
	return h
}

// awaitOff waits until a standby leads nothing, and is the home of no group.
func (u *users) awaitOff(standby *host) {
	u.within(progressWithin, "standby: it keeps its work", func(ctx context.Context) error {
		l, err := u.client.ListHosts(ctx)
		if err != nil {
			return err
		}
		if h := l.Hosts[standby.id-1]; !h.Standby || h.Leaders > 0 {
			return fmt.Errorf("%v", h)
		}
		return u.homesOn(ctx, standby)
	})
	time.Sleep(2 * sec) // A new home waits for the old one's lease.
}

// homesOn returns an error if a host is the home of a group.
func (u *users) homesOn(ctx context.Context, h *host) error {
	names := slices.Clone(timedNames)
	for _, q := range u.live() {
		names = append(names, q.name)
	}
	for _, name := range names {
		groups, err := u.client.ListGroups(ctx, name)
		if err != nil && !code.Is(err, code.UnknownQueue) {
			return err
		}
		for _, g := range groups {
			if g.HomeHost == h.id {
				return fmt.Errorf("%v is a home of %s", h, name)
			}
		}
	}
	return nil
}

// forbidLeading fails the run if a host begins to lead a shard, until end is called. The host must then be no home.
func (u *users) forbidLeading(h *host) (end func()) {
	watch := u.world.OnPacket
	u.world.OnPacket = func(from *machine.Machine, to netip.AddrPort, data []byte) {
		before := u.outcome.Counts["total: leaders"]
		if watch(from, to, data); from == h.Machine && u.outcome.Counts["total: leaders"] > before {
			u.fail("standby: %v leads although another replica can", h)
		}
	}
	return func() {
		u.world.OnPacket = watch
		u.must(attempt(15*sec, func(ctx context.Context) error { return u.homesOn(ctx, h) }), "standby")
	}
}

// timedNames are enough queues for each host to lead some, and for some homes to be on followers.
var timedNames = []string{"t0", "t1", "t2", "t3", "t4", "t5"}

// timedQueues measure how long a publish and a delivery take.
type timedQueues struct {
	*users
	arrived chan time.Time
}

// latencies are the medians of one queue.
type latencies struct{ publish, delivery time.Duration }

func (u *users) timedQueues() *timedQueues {
	t := &timedQueues{u, make(chan time.Time, 1)}
	for _, name := range timedNames {
		u.within(createTime, "recovery: no queue can be created", func(ctx context.Context) error {
			return errors.Join(u.client.EnsureQueue(ctx, name, client.QueueSpec{Partitions: 1}),
				u.client.EnsureGroup(ctx, name, group, client.GroupSpec{}))
		})
		go func() {
			err := u.client.Consume(context.Background(), name, group, func(context.Context, *client.Delivery) error {
				t.arrived <- time.Now()
				return nil
			}, client.ConsumeOptions{})
			u.say("users", "the consumer of %s has ended: %v", name, err)
		}()
	}
	return t
}

// medians sends messages to each queue, one at a time, and returns the medians of the slowest queue. A single queue
// that is led or delivered by a far host thus shows.
func (t *timedQueues) medians() (worst latencies) {
	const messages = 31
	for _, name := range timedNames {
		var publishes, deliveries []time.Duration
		for range messages {
			began := time.Now()
			_, err := t.client.Publish(context.Background(), name, client.Message{Body: []byte("m")})
			t.must(err, "publish to %s", name)
			publishes = append(publishes, time.Since(began))
			select {
			case at := <-t.arrived:
				deliveries = append(deliveries, at.Sub(began))
			case <-time.After(progressWithin):
				t.fail("progress: a message of %s is not delivered", name)
			}
			time.Sleep(10*ms + t.upTo(30*ms))
		}
		slices.Sort(publishes)
		slices.Sort(deliveries)
		worst = latencies{max(worst.publish, publishes[messages/2]), max(worst.delivery, deliveries[messages/2])}
	}
	return worst
}

// compare fails the run if the medians are above 1.2 times those of the near fleet.
func (t *timedQueues) compare(near latencies, when string) {
	got := t.medians()
	publish, delivery := float64(got.publish)/float64(near.publish), float64(got.delivery)/float64(near.delivery)
	t.say("users", "%s: publish %v (%.2f x), delivery %v (%.2f x)", when, got.publish, publish, got.delivery, delivery)
	if publish > 1.2 || delivery > 1.2 {
		t.fail("standby: %s, a publish takes %.2f and a delivery %.2f times as long", when, publish, delivery)
	}
}
