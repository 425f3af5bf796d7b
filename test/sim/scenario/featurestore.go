//go:build sim && linux && amd64

package main

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

// The features that decide which messages a queue stores, and which of them a group gets.

// useDedup has two producers send the same ids. Each id is stored once, and all answers name that message.
func useDedup(s *usage) func() {
	s.declare(client.QueueSpec{Partitions: s.oneOrTwo(), Log: true, DedupWindow: 12 * time.Hour}, retrying())
	places, newest := map[int]string{}, 0
	send := func(c *client.Client, id int) {
		_ = attempt(pick(s.run, 200*ms, 5*sec), func(ctx context.Context) error {
			answers, err := c.Publish(ctx, s.name, client.Message{Body: bodyOf(id), DedupID: bodyOf(id)})
			if err != nil {
				return err
			}
			if before := places[id]; before != "" && before != answers[0].ID() {
				s.breach("id %d is stored as %s and as %s", id, before, answers[0].ID())
			}
			places[id], s.owed[id] = answers[0].ID(), true
			return nil
		})
	}
	s.every(sec, func(n int) {
		newest = n
		send(s.client, n)
	})
	other := s.newClient("")
	s.every(sec, func(int) { send(other, max(1, newest-s.rand.IntN(pick(s.run, 2, 30)))) })
	return func() {
		s.must(firstMissing(s.owed, s.storedOnce(s.name)), "feature dedup: a confirmed id is not stored")
	}
}

// storedOnce returns the ids that a queue holds, and checks that it holds none twice.
func (s *usage) storedOnce(name string) idSet {
	stored := idSet{}
	for _, m := range s.contents(s.client, name) {
		if stored[idOf(m.Body)] {
			s.breach("%s holds message %s twice", name, m.Body)
		}
		stored[idOf(m.Body)] = true
	}
	return stored
}

// useSchedule checks that each time of a schedule is published once, and none after the schedule's deletion.
func useSchedule(s *usage) func() {
	s.declare(client.QueueSpec{Partitions: 1, Log: true}, retrying())
	spec := client.ScheduleSpec{Every: pick(s.run, sec, 3*sec), Missed: client.MissedAll, Body: bodyOf(1)}
	s.finally("no schedule can be created", func(ctx context.Context) error {
		return s.client.EnsureSchedule(ctx, s.name, "s", spec)
	})
	return func() {
		s.finally("the schedule does not run", func(context.Context) error {
			var last time.Time
			for _, m := range s.contents(s.client, s.name) {
				isTime := func(h *tierqv1.Header) bool { return h.Name == tierqv1.ScheduledHeader }
				at := time.UnixMilli(int64(idOf([]byte(m.Headers[slices.IndexFunc(m.Headers, isTime)].Value))))
				if !last.IsZero() && at.Sub(last) != spec.Every {
					s.breach("the run of %v follows that of %v", at, last)
				}
				last = at
			}
			if age := time.Since(last); age > spec.Every+2*sec {
				return fmt.Errorf("the time of the last run is %v ago", age)
			}
			return nil
		})
		s.finally("the schedule cannot be deleted", func(ctx context.Context) error {
			return s.client.DeleteSchedule(ctx, s.name, "s")
		})
		runs := len(s.contents(s.client, s.name))
		if time.Sleep(spec.Every + sec); len(s.contents(s.client, s.name)) != runs {
			s.breach("a deleted schedule has run")
		}
	}
}

// useFilters checks that each of two groups gets exactly its kind of messages, and that a third kind can be recovered.
func useFilters(s *usage) func() {
	kinds, spec := []string{group, "other", "unmatched"}, retrying()
	spec.Filter = []string{"kind=" + group}
	s.declare(client.QueueSpec{Partitions: s.oneOrTwo(), KeyOrder: s.oneIn(3)}, spec)
	ensure := func(name string, kinds ...string) {
		spec.Filter = []string{"kind=" + strings.Join(kinds, "|")}
		s.finally("a filter cannot be set", func(ctx context.Context) error {
			return s.client.EnsureGroup(ctx, s.name, name, spec)
		})
	}
	ensure("other", "other")
	sent := map[int]time.Time{}
	s.every(600*ms, func(n int) {
		sent[n] = time.Now()
		kind := []client.Header{{Name: "kind", Value: []byte(kinds[n%3])}}
		s.put(client.Message{Body: bodyOf(n), Key: bodyOf(n % 4), Headers: kind})
	})
	widened := false
	for _, name := range kinds[:2] {
		s.serve(s.ctx, name, client.ReceiveOptions{Max: 8}, func(h handed) {
			if kind := kinds[h.id%3]; kind != name && (kind != "unmatched" || name != group || !widened) {
				s.breach("group %s gets %v of the kind %s", name, h, kind)
			}
			_, _ = s.ack(h)
		})
	}
	return func() {
		widened = true
		for id, at := range sent { // A nearly full disk removes unmatched messages, until its host reports room.
			removes := func(h *host) bool { return h.full && at.Before(h.lastFull().Add(progressWithin)) }
			if kinds[id%3] == "unmatched" && slices.ContainsFunc(s.hosts, removes) {
				delete(s.owed, id)
			}
		}
		ensure(group, group, "unmatched")
		s.finally("a recovery fails", func(ctx context.Context) error {
			return errorOf(s.act(ctx, &tierqv1.ActOnMessagesRequest{Act: tierqv1.Act_ACT_RECOVER,
				Query: &tierqv1.MessageQuery{}}))
		})
		s.awaitDone()
	}
}

// useGroups checks that a group gets every message that is sent after its creation, while the queue grows. In the end,
// a reset must bring all messages back.
func useGroups(s *usage) func() {
	s.declare(client.QueueSpec{Partitions: 1, Log: true}, retrying())
	type books struct{ owed, done idSet }
	var groups []books
	follow := func(name string) {
		b := books{idSet{}, idSet{}}
		groups = append(groups, b)
		s.serve(s.ctx, name, client.ReceiveOptions{Max: 32, Wait: 20 * sec}, func(h handed) {
			b.done[h.id] = true
			_, _ = s.ack(h)
		})
	}
	follow(group)
	s.every(sec, func(n int) {
		before := groups
		if _, ok := s.put(client.Message{Body: bodyOf(n), Key: bodyOf(n)}); ok {
			for _, b := range before {
				b.owed[n] = true
			}
		}
	})
	s.every(12*sec, func(n int) {
		if name, spec := fmt.Sprint(group, n), retrying(); n <= 2 {
			spec.StartLatest = s.oneIn(2)
			s.within(createTime, "recovery: no group can be created", func(ctx context.Context) error {
				return s.client.EnsureGroup(ctx, s.name, name, spec)
			})
			s.say("users", "%s: group %s exists, latest %v", s.name, name, spec.StartLatest)
			follow(name)
		}
	})
	s.every(12*sec, func(n int) {
		if n <= 2 {
			s.growOrCancel(uint32(1 + n))
		}
	})
	return func() {
		for _, b := range groups {
			s.awaitAll(b.owed, b.done)
		}
		s.awaitEnds()
		clear(groups[0].done)
		s.finally("a group cannot be reset", func(ctx context.Context) error {
			return errorOf(s.client.ResetGroup(ctx, s.name, group, &tierqv1.Start{At: "earliest"}))
		})
		s.awaitAll(s.owed, groups[0].done)
	}
}

func (s *usage) growOrCancel(partitions uint32) {
	err := attempt(pick(s.run, 50*ms, 5*sec), func(ctx context.Context) error {
		return errorOf(s.client.GrowQueue(ctx, s.name, partitions))
	})
	if s.say("admin", "grow %s to %d: %v", s.name, partitions, err); err != nil && s.oneIn(2) {
		err = attempt(5*sec, func(ctx context.Context) error { return errorOf(s.client.CancelGrowth(ctx, s.name)) })
		s.say("admin", "cancel the growth of %s: %v", s.name, err)
	}
}

// useExpiry has a slow consumer. No message comes after its time to live, every other message comes unless the queue
// drops its oldest ones, and the group counts the rest.
func useExpiry(s *usage) func() {
	const ttl = 2 * sec
	spec := client.QueueSpec{Partitions: 1, KeyOrder: s.oneIn(3)}
	if spec.DropOldest = s.oneIn(2); spec.DropOldest {
		spec.MaxMessages = 8
	}
	s.declare(spec, retrying())
	confirmed := map[int]time.Time{}
	s.every(400*ms, func(n int) {
		m := client.Message{Body: bodyOf(n), Key: bodyOf(n % 3), TTL: pick(s.run, 0, ttl, ttl)}
		if _, ok := s.put(m); ok && m.TTL > 0 {
			confirmed[n] = time.Now()
		}
	})
	s.serveSlowly(func(h handed) {
		// A shard whose clock is ahead runs at nine tenths of the speed.
		if at, ok := confirmed[h.id]; ok && h.asked.Sub(at) > ttl*10/9+s.clockSlack(at) {
			s.breach("%v comes %v after its publish, with a TTL of %v", h, h.asked.Sub(at), ttl)
		}
		_, _ = s.ack(h)
	})
	return func() {
		ends, unseen := s.awaitEnds(), uint64(0)
		for _, id := range s.owed.sorted() {
			if _, expires := confirmed[id]; !s.done[id] && !expires && !spec.DropOldest {
				s.breach("message %d has no TTL, and is lost", id)
			} else if !s.done[id] {
				unseen++
			}
		}
		if ends.Expired+ends.Dropped < unseen {
			s.breach("%d messages have not come, and the group counts %v", unseen, ends)
		}
	}
}

// serveSlowly lets a backlog grow until the users are quiet. Its receives do not wait, so each delivery's start is
// known closely.
func (s *usage) serveSlowly(handle func(handed)) {
	c := s.newClient("")
	go func() {
		for s.ctx.Err() == nil {
			o := client.ReceiveOptions{Max: 1, Wait: client.NoWait}
			if s.quiet {
				o = client.ReceiveOptions{Max: 32}
			}
			for _, h := range s.take(s.ctx, c, group, o) {
				go handle(h)
			}
			time.Sleep(s.upTo(600 * ms))
		}
	}()
}

// useQuota checks a tenant's quotas of bytes and leases, and that its messages stay out of the default tenant's queue
// of the same name (G10).
func useQuota(s *usage) func() {
	const tenant, maxLeases, messageBytes, maxMessages = "limited", 3, 4 << 10, 10
	const overshoot = 8 // The hosts report their totals with a delay.
	s.declare(client.QueueSpec{Partitions: 1}, retrying())
	s.finally("no tenant can be created", func(ctx context.Context) error {
		return s.client.PutTenant(ctx, &tierqv1.Tenant{Name: tenant, MaxBytes: maxMessages * messageBytes,
			MaxLeases: new(uint32(maxLeases))})
	})
	c := s.newClient(tenant)
	s.declareIn(c, s.name, client.QueueSpec{Partitions: 1}, retrying())
	padding := []client.Header{{Name: "padding", Value: make([]byte, messageBytes)}}
	s.every(500*ms, func(n int) {
		err := attempt(sec, func(ctx context.Context) error {
			return errorOf(c.Publish(ctx, s.name, client.Message{Body: bodyOf(n), Headers: padding}))
		})
		if code.Is(err, code.QuotaExceeded) {
			s.count("total: publishes refused by a quota")
		} else if err == nil {
			s.owed[n] = true
		}
		waiting := slices.DeleteFunc(s.owed.sorted(), func(id int) bool { return s.done[id] })
		if len(waiting) > maxMessages+overshoot {
			s.breach("%d messages are stored, and the quota is that of %d", len(waiting), maxMessages)
		}
	})
	held := map[string]handed{}
	work := func(h handed) {
		held[h.Receipt] = h
		leases := 0
		for _, other := range held {
			if other.epoch() == h.epoch() && time.Since(other.asked) < other.Lease {
				leases++
			}
		}
		if leases > maxLeases {
			s.breach("%v makes %d leases, and the quota is %d", h, leases, maxLeases)
		}
		if !s.quiet {
			time.Sleep(1500 * ms)
		}
		delete(held, h.Receipt)
		s.done[h.id] = true
		_, _ = c.Ack(s.ctx, s.name, group, h.Receipt)
	}
	go func() {
		for s.ctx.Err() == nil {
			for _, h := range s.take(s.ctx, c, group, client.ReceiveOptions{Max: 8, Wait: sec}) {
				go work(h)
			}
		}
	}()
	return func() {
		s.awaitDone()
		s.finally("the quota is not freed", func(ctx context.Context) error {
			return errorOf(c.Publish(ctx, s.name, client.Message{Body: bodyOf(1), Headers: padding}))
		})
		if len(s.contents(s.client, s.name)) > 0 {
			s.breach("G10: the default tenant's queue has messages")
		}
	}
}
