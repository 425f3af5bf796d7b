//go:build sim && linux && amd64

package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

// progressWithin is the longest that a producer or a consumer may wait while only one host is in trouble.
const progressWithin = 10 * sec

// progress hits one host at a time, for longer than a user may wait. The other hosts are then a healthy, connected
// majority with a current full replica, so producers and consumers must go on
// (docs/availability.md#a-host-is-slow-or-hangs).
func progress(r *run) {
	u := newUsers(newFleet(r, r.anySettings("FFW", "FFW", "FFW", "FFF", "FFF", "FFWF", "FFFFF")))
	u.oneAtATime = true
	u.open()
	spec := client.QueueSpec{Partitions: pick[uint32](r, 1, 2, 2), KeyOrder: u.oneIn(3)}
	spec.StrictDurability = len(u.fullHosts()) == len(u.hosts) && u.oneIn(3)
	u.watchQueue(spec, pick(r, streaming, polling), sec)
	// This queue sleeps or cools between its messages.
	u.watchQueue(client.QueueSpec{Partitions: 1}, pick(r, streaming, polling), 24*sec)
	u.watchHosts()
	oneHost := slices.Concat(crashes, grayFaults, grayFaults, grayFaults)
	for range 2 {
		u.awaitCurrent()
		time.Sleep(u.upTo(pick(r, 2*sec, 12*sec)))
		u.awaitHealthy(balancedQueue) // Its replicas must be current too.
		h := pick(r, pick(r, u.hosts...), pick(r, u.fullHosts()...))
		u.anyOf(oneHost).do(u.fleet, h, progressWithin+2*sec+u.upTo(4*sec).Round(ms))
		u.say("fault", "ends")
		u.start(u.hosts...)
	}
	u.awaitCurrent()
	u.verify()
}

// awaitCurrent waits until every host is ready, and every partition has all its copies.
func (u *users) awaitCurrent() {
	u.awaitReady(u.hosts...)
	u.awaitPlacement()
	u.within(recoveryTime, notHealthy, func(ctx context.Context) error {
		for _, q := range u.live() {
			if err := u.checkHealthy(ctx, q.name); err != nil {
				return err
			}
		}
		return nil
	})
}

const notHealthy = "recovery: a partition does not get healthy"

// awaitHealthy waits until every partition of a queue has all its copies.
func (u *users) awaitHealthy(name string) {
	u.within(recoveryTime, notHealthy, func(ctx context.Context) error { return u.checkHealthy(ctx, name) })
}

// checkHealthy returns an error unless every partition of a queue has all its copies.
func (u *users) checkHealthy(ctx context.Context, name string) error {
	at, err := u.client.LocateQueue(ctx, name)
	for _, p := range at.GetPartitions() {
		if p.QuorumState != 0 {
			return fmt.Errorf("%s: %v", name, p)
		}
	}
	return err
}

// waited fails the run if a user has waited too long.
func (u *users) waited(who string, since time.Time, format string, args ...any) {
	if time.Since(since) > u.patience && !u.quiet {
		u.sayStats()
		u.fail("progress: %s: nothing for %v: %s", who, u.patience, fmt.Sprintf(format, args...))
	}
}

// excusedUntil returns until when a refusal was a listed exception: a queue takes no publishes while the disk of a full
// replica is nearly full. For any other refusal it returns the zero time.
func (u *users) excusedUntil(name string, refusal error) (until time.Time) {
	if !code.Is(refusal, code.StorageHighWatermark) {
		return until
	}
	_ = attempt(2*sec, func(ctx context.Context) error { // Without an answer, a later refusal asks again.
		at, err := u.client.LocateQueue(ctx, name)
		for _, p := range at.GetPartitions() {
			for _, r := range p.Replicas {
				if h := u.hosts[r.Host-1]; h.full {
					until = latest(until, h.lastFull())
				}
			}
		}
		return err
	})
	return until
}

func latest(times ...time.Time) time.Time { return slices.MaxFunc(times, time.Time.Compare) }

// watchQueue runs a producer and a consumer of the Go client, and checks that both go on in every partition.
func (u *users) watchQueue(spec client.QueueSpec, how consumer, pause time.Duration) {
	q := u.awaitQueue(workload{spec: spec, consumer: how})
	q.steady = true
	u.working.Go(func() {
		for !u.quiet {
			u.publishInTime(q)
			for end := time.Now().Add(u.upTo(pause)); !u.quiet && time.Now().Before(end); {
				time.Sleep(min(time.Until(end), sec))
			}
		}
	})
	u.working.Go(func() {
		for ; !u.quiet; time.Sleep(250 * ms) {
			for _, m := range q.messages {
				if m.acknowledged && !m.acked {
					since := latest(m.answered, q.partition(m.partition).acked)
					u.waited("a consumer", since, "%s/%d message %d, delivered %v", q.name, m.partition, m.id,
						m.delivered)
				}
			}
		}
	})
}

// publishInTime publishes until a message is acknowledged.
func (u *users) publishInTime(q *queue) {
	for began := time.Now(); !u.quiet; time.Sleep(100 * ms) {
		ctx, cancel := context.WithDeadline(q.ctx, began.Add(u.patience+100*ms))
		_, err := u.publish(ctx, q, 1)
		cancel()
		began = latest(began, u.excusedUntil(q.name, err))
		if u.waited("a producer", began, "%s: %v", q.name, err); err == nil {
			return
		}
	}
}
