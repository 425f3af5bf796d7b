//go:build sim && linux && amd64

package main

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tierq/tierq/node"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

// A sweep runs one operation with one seed again and again, and cuts the power in another of its fsyncs each time. The
// runs are equal up to the cut, so they reach every fsync. Each function prepares a fleet and returns the operation.
var sweeps = map[string]func(*run) (u *users, operation func()){
	"first-start": func(r *run) (*users, func()) {
		u := newUsers(newFleet(r, r.anySettings("FFW", "FFW", "FFF", "F")))
		return u, u.open
	},
	"restart": func(r *run) (*users, func()) {
		u, _ := withMessages(r, r.anySettings("FFW", "FFW", "FFF", "F"))
		pick(r, u.kill, u.powerOff)(u.hosts...)
		return u, u.open
	},
	"boot-clock": sweepBootClock,
	"spill":      sweepSpill,
	"birth": func(r *run) (*users, func()) {
		u, _ := withMessages(r, r.anySettings("FFW", "FFW", "FFF"))
		return u, func() { u.send(u.awaitQueue(u.plainWorkload()), 1) }
	},
	"wake": func(r *run) (*users, func()) {
		s := r.anySettings("FFW", "FFW", "FFF")
		s.config.Cold = coolsAtOnce
		u, q := withMessages(r, s)
		u.awaitCold(q)
		return u, func() {
			u.send(q, 1)
			u.awaitCold(q)
		}
	},
	"move": func(r *run) (*users, func()) {
		u, q := withMessages(r, r.anySettings("FFFF", "FFWFF"))
		from := u.holder(q)
		return u, func() {
			u.within(recoveryTime, "recovery: a host is not drained", func(ctx context.Context) error {
				return u.client.DrainHost(ctx, from.id, false)
			})
			u.awaitMoves()
		}
	},
	"rebuild": func(r *run) (*users, func()) {
		u, q := withMessages(r, r.anySettings("FFW", "FFW", "FFF"))
		h := u.holder(q)
		return u, func() {
			u.rebuild(q, h)
			u.awaitMoves()
		}
	},
	"catch-up": func(r *run) (*users, func()) {
		s := r.anySettings("FFW", "FFF")
		s.config.CatchUp.LogEntries, s.config.Cold = 16, node.ColdConfig{}
		u, q := withMessages(r, s)
		away := u.holder(q)
		u.powerOff(away)
		u.send(q, 60)
		time.Sleep(3 * sec)
		return u, func() {
			u.open()
			u.awaitCopies(q)
			u.compareReplicas(q)
		}
	},
	"removal": func(r *run) (*users, func()) {
		u, q := withMessages(r, r.anySettings("FFW", "FFW", "FFF", "F"))
		return u, func() {
			u.within(recoveryTime, "recovery: a queue is not deleted", func(ctx context.Context) error {
				if err := u.delete(ctx, q); !code.Is(err, code.UnknownQueue) {
					return err
				}
				return nil
			})
			u.awaitReplicasGone()
		}
	},
}

func sweep(r *run, prepare func(*run) (*users, func())) {
	u, operation := prepare(r)
	syncs, restarted := 0, make(chan struct{})
	for _, h := range u.hosts {
		h.OnSync = func(path string) {
			if syncs++; syncs != r.at {
				return
			}
			r.say(h.Name, "is inside fsync %d, of %s", syncs, path)
			// Two seeds that follow each other give an fsync both kinds.
			u.powerOff([][]*host{{h}, u.hosts}[(r.seed+uint64(r.at))%2]...)
			time.AfterFunc(u.upTo(2*sec), func() {
				u.start(u.hosts...)
				close(restarted)
			})
		}
	}
	r.say("sweep", "the operation begins")
	operation()
	r.say("sweep", "the operation has ended")
	for _, h := range u.hosts {
		h.OnSync = nil
	}
	if r.outcome.SweptSyncs = syncs; r.at > syncs {
		r.fail("-at is %d, and the operation has only %d fsyncs", r.at, syncs)
	} else if r.at > 0 {
		<-restarted
	}
	if len(u.live()) == 0 {
		u.addQueue(u.plainWorkload())
	}
	u.verify()
}

// plainWorkload is a log with one partition, to which the scenario publishes by itself.
func (u *users) plainWorkload() workload {
	return workload{consumer: streaming, spec: client.QueueSpec{Partitions: 1, Log: true, RetainAge: 24 * time.Hour}}
}

// withMessages starts a fleet with a queue that holds some messages.
func withMessages(r *run, s settings) (*users, *queue) {
	u := newUsers(newFleet(r, s))
	u.open()
	q := u.awaitQueue(u.plainWorkload())
	u.send(q, 5)
	return u, q
}

// send publishes until n messages are acknowledged.
func (u *users) send(q *queue, n int) {
	for range n {
		u.within(recoveryTime, "recovery: publishes fail", func(ctx context.Context) error {
			_, err := u.publish(ctx, q, 1)
			return err
		})
	}
}

// holder returns a host with a full replica of q.
func (u *users) holder(q *queue) *host {
	at, err := u.client.LocateQueue(context.Background(), q.name)
	u.must(err, "locate %s", q.name)
	for {
		if h := u.hosts[pick(u.run, at.Partitions[0].Replicas...).Host-1]; h.full {
			return h
		}
	}
}

// leaderOf returns the host that leads the first partition of q.
func (u *users) leaderOf(q *queue) (h *host) {
	u.within(recoveryTime, "recovery: a partition has no leader", func(ctx context.Context) error {
		at, err := u.client.LocateQueue(ctx, q.name)
		if err != nil || at.Partitions[0].LeaderHost == 0 {
			return errors.Join(errors.New(q.name), err)
		}
		h = u.hosts[at.Partitions[0].LeaderHost-1]
		return nil
	})
	return h
}

// rebuild begins to rebuild a replica of q, which has one partition.
func (u *users) rebuild(q *queue, h *host) {
	u.within(recoveryTime, "recovery: a rebuild is refused", func(ctx context.Context) error {
		return u.onShard(ctx, q, func(shard uint64) error { return u.client.RebuildReplica(ctx, shard, h.id) })
	})
}

func (u *users) awaitCold(q *queue) {
	u.within(recoveryTime, "rest: a queue does not go cold", func(ctx context.Context) error {
		at, err := u.client.LocateQueue(ctx, q.name)
		if err == nil && !at.Partitions[0].Cold {
			err = errors.New(q.name)
		}
		return err
	})
}

func (u *users) awaitMoves() {
	u.within(recoveryTime, "recovery: moves do not end", func(ctx context.Context) error {
		r, err := u.client.ListHosts(ctx)
		if len(r.GetMoves()) > 0 {
			err = fmt.Errorf("%v", r.Moves)
		}
		return err
	})
}

// awaitReplicasGone waits until no host has a replica but the catalog's.
func (u *users) awaitReplicasGone() {
	u.within(recoveryTime, "recovery: a deleted queue leaves replicas", func(ctx context.Context) error {
		r, err := u.client.ListHosts(ctx)
		for _, h := range r.GetHosts() {
			if h.Replicas > 1 {
				err = fmt.Errorf("%v", h)
			}
		}
		return err
	})
}
