//go:build sim && linux && amd64

package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/test/internal/rig"
	"github.com/tierq/tierq/test/sim/internal/check"
)

// The features that decide when a home hands a message out.

// useExtend checks that a confirmed extension keeps its receipt valid, and keeps from other consumers what the lease
// covers: the message, its key, or with a single active consumer its partition.
func useExtend(s *usage) func() {
	const lease = 20 * sec
	spec, g := client.QueueSpec{Partitions: s.oneOrTwo()}, retrying()
	covers := pick(s.run, "message", "message", "ordered key", "limited key", "partition")
	spec.KeyOrder, g.SingleActiveConsumer = covers == "ordered key", covers == "partition"
	if covers == "limited key" {
		g.MaxInFlightPerKey = 1
	}
	s.declare(spec, g)
	s.every(2*sec, func(n int) { s.put(client.Message{Body: bodyOf(n), Key: bodyOf(s.rand.IntN(8))}) })
	type holder struct {
		handed
		consumer string
		extended time.Time
	}
	holds := func(h *holder) bool { return time.Since(h.extended)+s.clockSlack(h.extended) < lease }
	byKey, holders := spec.KeyOrder || g.MaxInFlightPerKey == 1, []*holder{}
	for _, consumer := range []string{"a", "b"} {
		s.serve(s.ctx, group, client.ReceiveOptions{Max: 4, Consumer: consumer}, func(h handed) {
			for _, other := range holders {
				covered := other.id == h.id || byKey && idOf(other.Key) == idOf(h.Key) ||
					g.SingleActiveConsumer && other.consumer != consumer
				if covered && other.Partition == h.Partition && h.follows(other.handed) && holds(other) {
					s.breach("%v comes while the extended lease of %v covers its %s", h, other.handed, covers)
				}
			}
			mine := &holder{h, consumer, time.Now()}
			extended := !s.quiet && tookEffect(s.client.Extend(s.ctx, s.name, group, lease, h.Receipt))
			if s.detail("users", "%s: extend of %v: %v", s.name, h, extended); extended {
				holders = append(holders, mine)
				time.Sleep(s.upTo(8 * sec))
				holders = slices.DeleteFunc(holders, func(other *holder) bool { return other == mine })
			}
			if _, err := s.ack(h); extended && holds(mine) && code.Is(err, code.StaleOwner, code.UnknownDelivery) &&
				hadNoEffect(err) {
				s.breach("the ack of %v is refused within its extended lease: %v", h, err)
			}
		})
	}
	return s.awaitDone
}

// follows says whether h was handed out after another delivery of its partition.
func (h handed) follows(other handed) bool {
	if h.epoch() != other.epoch() {
		return h.epoch() > other.epoch()
	}
	return rig.LeaseOf(h.Receipt) > rig.LeaseOf(other.Receipt)
}

// useRate checks that the acked deliveries of a group, or of each key, never exceed a rate of one a second. The tokens
// of a rate per minute are stored, and those of a rate per second are not.
func useRate(s *usage) func() {
	const burst, messages = 10, 200
	limit := pick(s.run, client.Rate{Count: 60, Period: time.Minute}, client.Rate{Count: 60, Period: time.Minute},
		client.Rate{Count: 1, Period: sec})
	g, perKey := retrying(), s.oneIn(3)
	if limit.Burst = burst; perKey {
		g.RatePerKey = limit
	} else {
		g.Rate = limit
	}
	s.declare(client.QueueSpec{Partitions: pick[uint32](s.run, 1, 1, 3)}, g)
	var all []client.Message
	for n := range messages {
		all = append(all, client.Message{Body: bodyOf(n + 1), Key: bodyOf(n % 2)})
	}
	s.put(all...)
	acked := map[string][]handed{}
	s.serve(s.ctx, group, client.ReceiveOptions{Max: 32, Wait: sec}, func(h handed) {
		if result, err := s.ack(h); err != nil || result.Already {
			return
		}
		bucket := ""
		if perKey {
			bucket = string(h.Key)
		}
		acked[bucket] = append(acked[bucket], h)
		for _, first := range acked[bucket] {
			n, homes := 0, map[[2]uint64]bool{}
			for _, other := range acked[bucket] {
				if !other.asked.Before(first.asked) && !other.got.After(h.got) {
					n, homes[[2]uint64{uint64(other.Partition), other.epoch()}] = n+1, true
				}
			}
			span := h.got.Sub(first.asked) // Each change of a home allows one more.
			if n > 0 && float64(n) > float64(burst+len(homes))+(span+s.clockSlack(first.asked)).Seconds() {
				s.breach("%d acked deliveries in %v, with the rate %+v, per key %v", n, span, limit, perKey)
			}
		}
	})
	return func() {
		want := min(len(s.done)+3, len(s.owed))
		s.finally("the group gets nothing", func(context.Context) error {
			if len(s.done) < want {
				return fmt.Errorf("%d messages have come", len(s.done))
			}
			return nil
		})
	}
}

// useHold checks that nothing is delivered during a confirmed hold of the group or of a key, and that a lift ends a
// hold.
func useHold(s *usage) func() {
	const longest = 8 * sec
	g, scope := retrying(), pick(s.run, client.ScopeGroup, client.ScopeKey)
	g.Fair = scope == client.ScopeKey
	s.declare(client.QueueSpec{Partitions: pick[uint32](s.run, 1, 3)}, g)
	s.every(sec, func(n int) { s.put(client.Message{Body: bodyOf(n), Key: bodyOf(n % 3)}) })
	var stops [3]check.Stops
	holdFor := func(h handed, lasts time.Duration) bool {
		o := client.ReleaseOptions{Delay: lasts, Hold: scope}
		held := tookEffect(s.client.ReleaseWith(s.ctx, s.name, group, o, h.Receipt))
		s.say("users", "%s: %v begins a hold of %v: %v", s.name, h, lasts, held)
		return held
	}
	const lastID = 1 << 20
	lastHeld := false
	s.serve(s.ctx, group, client.ReceiveOptions{Max: 4, Wait: sec}, func(h handed) {
		of := &stops[0]
		if scope == client.ScopeKey {
			of = &stops[idOf(h.Key)]
		}
		if err := of.Delivered(h.asked, h.got.Add(s.clockSlack(h.got.Add(-longest)))); err != nil {
			s.breach("%v comes during a hold: %v", h, err)
		}
		began, lasts := time.Now(), (2*sec + s.upTo(longest-2*sec)).Round(ms)
		switch {
		case h.id == lastID && !lastHeld:
			lastHeld = holdFor(h, time.Hour)
		case s.quiet || !s.oneIn(6):
			_, _ = s.ack(h)
		case holdFor(h, lasts):
			of.Add(&check.Stop{From: time.Now(), Until: began.Add(lasts)})
		}
	})
	return func() {
		s.awaitDone()
		s.finally("a hold is not listed", func(ctx context.Context) error {
			if !s.owed[lastID] {
				s.put(client.Message{Body: bodyOf(lastID), Key: bodyOf(0)})
			}
			list, err := s.client.ListHolds(ctx, &tierqv1.ListHoldsRequest{Queue: s.name, Group: group})
			if err == nil && (!lastHeld || len(list.Holds) == 0) {
				err = errors.New("no hold")
			}
			return err
		})
		s.finally("a hold is not lifted", func(ctx context.Context) error {
			_, err := s.client.LiftHolds(ctx, &tierqv1.LiftHoldsRequest{Queue: s.name, Group: group, All: true})
			return cmp.Or(err, s.retryAll(ctx))
		})
		s.awaitDone()
	}
}

// usePriorities publishes a batch at a time, and checks that a receive which must see the batch gets the higher
// priorities first.
func usePriorities(s *usage) func() {
	g := retrying()
	g.Fair = s.oneIn(2)
	s.declare(client.QueueSpec{Partitions: 1}, g)
	last := 0
	s.every(2*sec, func(int) {
		var batch []client.Message
		for range 2 + s.rand.IntN(24) {
			last++
			key := bodyOf(pick(s.run, 0, last)) // A fair group finds one key noisy.
			batch = append(batch, client.Message{Body: bodyOf(last), Key: key, Priority: uint8(s.rand.IntN(3))})
		}
		answers, ok := s.put(batch...)
		o := client.ReceiveOptions{Max: 100, Wait: sec, MinIndex: answers[len(answers)-1].Index, Partition: new(uint32)}
		got := s.take(s.ctx, s.client, group, o)
		if ok && !slices.IsSortedFunc(got, func(a, b handed) int { return cmp.Compare(b.Priority, a.Priority) }) {
			s.breach("a receive has a lower priority before a higher one: %v", got)
		}
		for _, h := range got {
			go s.ack(h)
		}
	})
	return func() {
		s.serve(s.ctx, group, client.ReceiveOptions{Max: 100}, func(h handed) { _, _ = s.ack(h) })
		s.awaitDone()
	}
}

// useBatches checks key batches: no handler starts before each earlier message of its key has been handled with
// success.
func useBatches(s *usage) func() {
	g := retrying()
	g.KeyBatches, g.SingleActiveConsumer = true, s.oneIn(3)
	s.declare(client.QueueSpec{Partitions: s.oneOrTwo(), KeyOrder: true}, g)
	last := 0
	s.every(2*sec, func(int) {
		var batch []client.Message
		size, keys := 1+s.rand.IntN(12), 3
		if last == 0 && s.oneIn(3) { // One key has more messages than a home tracks of it.
			size, keys = 400, 1
		}
		for range size {
			last++
			batch = append(batch, client.Message{Body: bodyOf(last), Key: bodyOf(s.rand.IntN(keys))})
		}
		s.put(batch...)
	})
	started := map[string]*client.Delivery{} // the latest message of each key that a handler has started
	handle := func(_ context.Context, d *client.Delivery) error {
		s.count("total: deliveries")
		s.detail("users", "%s: a handler starts %v", s.name, handed{Delivery: d, id: idOf(d.Body)})
		if newest := started[string(d.Key)]; newest == nil || d.Address > newest.Address {
			started[string(d.Key)] = d
		} else if d.Address < newest.Address && !s.done[idOf(d.Body)] {
			s.breach("message %s was started before message %s of its key had succeeded", newest.Body, d.Body)
		}
		if time.Sleep(s.upTo(pick(s.run, ms, 100*ms))); s.oneIn(30) && !s.quiet {
			return errors.New("once more")
		}
		s.done[idOf(d.Body)] = true
		return nil
	}
	for _, name := range []string{"a", "b"} {
		c, o := s.newClient(""), client.ConsumeOptions{Concurrency: 4, KeyBatches: true, Consumer: name}
		go func() {
			for s.ctx.Err() == nil { // The worker stops now and then, and gives back what it has not started.
				ctx, stop := context.WithCancel(s.ctx)
				time.AfterFunc(2*sec+s.upTo(20*sec), stop)
				if err := c.Consume(ctx, s.name, group, handle, o); ctx.Err() == nil {
					s.breach("a consumer has ended: %v", err)
				}
			}
		}()
	}
	return s.awaitDone
}

// useCrashes has workers that die of some jobs, finish others after their leases, and claim idle ones. A job that kills
// its worker becomes a dead letter, and a job whose late ack is confirmed never comes again (G12).
func useCrashes(s *usage) func() {
	g := client.GroupSpec{Lease: sec, MaxAttempts: 2, Backoff: 200 * ms, BackoffCap: sec}
	s.declare(client.QueueSpec{Partitions: s.oneOrTwo()}, g)
	kills := func(id int) bool { return id == 3 || id == 4 }
	ids, acked := map[int]string{}, map[int]time.Time{}
	s.every(sec, func(n int) {
		if answers, ok := s.put(client.Message{Body: bodyOf(n)}); ok {
			ids[n] = answers[0].ID()
		}
	})
	work := func(h handed) {
		if at, ok := acked[h.id]; ok && at.Before(h.asked) {
			s.breach("%v comes after its late ack was confirmed", h)
		}
		if kills(h.id) {
			return
		}
		if !s.quiet && s.oneIn(5) {
			time.Sleep(s.upTo(3 * sec))
		}
		s.done[h.id] = true
		if tookEffect(s.client.AckWith(s.ctx, s.name, group, client.AckOptions{Late: true}, h.Receipt)) {
			acked[h.id] = time.Now()
		}
	}
	s.serve(s.ctx, group, client.ReceiveOptions{Max: 8, Wait: sec, Consumer: "worker"}, work)
	s.every(2*sec, func(int) {
		asked := time.Now()
		claimed, _ := s.client.ClaimIdle(s.ctx, s.name, group, client.ClaimOptions{Consumer: "idle", MinIdle: 500 * ms})
		for _, d := range claimed.Deliveries {
			go work(handed{d, idOf(d.Body), asked, time.Now()})
		}
	})
	return func() {
		s.awaitEnds()
		for _, id := range s.owed.sorted() {
			if !s.done[id] { // A job whose deliveries were all lost on their way is dead too.
				s.awaitJob(ids[id], tierqv1.JobState_JOB_STATE_DEAD)
			}
		}
		s.finally("the dead letters cannot be purged", func(ctx context.Context) error {
			return errorOf(s.client.PurgeDeadLetters(ctx, s.name, group))
		})
		if s.owed[3] {
			s.awaitJob(ids[3], tierqv1.JobState_JOB_STATE_FINISHED)
		}
	}
}

func (s *usage) awaitJob(id string, want tierqv1.JobState) {
	s.finally(fmt.Sprintf("job %s is not %v", id, want), func(ctx context.Context) error {
		r, err := s.client.GetJob(ctx, id)
		if err == nil && r.Job.State != want {
			err = fmt.Errorf("%v", r)
		}
		return err
	})
}

// useHomes gives every home messages to hand out, and cuts the home off while consumers still reach it. The checks of
// all queues then show whether it delivers beside its successor (G4).
func useHomes(s *usage) func() {
	s.queue = s.awaitQueue(workload{pause: 500 * ms, consumer: competing, spec: client.QueueSpec{Partitions: 1}})
	s.name = s.queue.name
	s.working.Go(func() {
		if time.Sleep(2*sec + s.upTo(8*sec)); s.home != nil && !s.quiet {
			s.isolate(s.home, 6*sec)
		}
	})
	return func() {}
}
