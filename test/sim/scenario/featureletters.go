//go:build sim && linux && amd64

package main

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/tierq/tierq/node/backup"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

// The features with which an operator takes messages from one place to another.

// useLetters sends messages round between a queue and its dead-letter queue, and acks none. In the end each message is
// there once, and a backup of that time has it at least once.
func useLetters(s *usage) func() {
	dead, g := s.name+"-dead", retrying()
	g.DeadLetterQueue = dead
	s.declareIn(s.client, dead, client.QueueSpec{Partitions: s.oneOrTwo()}, retrying())
	s.declare(client.QueueSpec{Partitions: s.oneOrTwo(), KeyOrder: s.oneIn(3)}, g)
	s.every(400*ms, func(n int) {
		if n <= 16 {
			s.put(client.Message{Body: bodyOf(n), Key: bodyOf(n % 5)})
		}
	})
	consuming, stop := context.WithCancel(s.ctx)
	s.serve(consuming, group, client.ReceiveOptions{Max: 8}, func(h handed) {
		time.Sleep(s.upTo(sec))
		_, _ = s.client.Reject(consuming, s.name, group, "poison", h.Receipt)
	})
	s.every(3*sec, func(int) { s.redriveOrCancel() })
	var saved string
	var savedIDs []int
	s.every(15*sec, func(n int) {
		dir, ids := fmt.Sprint("/letters-", n), s.owed.sorted()
		err := attempt(time.Minute, func(ctx context.Context) error {
			m, err := backup.Save(ctx, s.client, []string{dead, s.name}, dir, nil)
			if err == nil && m.Doubt == "" && (n <= 2 || s.oneIn(2)) {
				saved, savedIDs = dir, ids
			}
			return err
		})
		s.say("admin", "back up to %s: %v", dir, err)
	})
	return func() {
		stop()
		s.finally("a message is not there exactly once", func(ctx context.Context) error {
			if err := s.redriveRuns(ctx, s.name); err != nil {
				return err
			}
			places := s.placesOf(s.client, s.name, dead)
			for _, id := range s.owed.sorted() {
				if len(places[id]) != 1 {
					return fmt.Errorf("message %d is at %v", id, places[id])
				}
			}
			return nil
		})
		if saved == "" {
			return
		}
		places := s.placesOf(s.restoreInTenant(saved), s.name, dead)
		if i := slices.IndexFunc(savedIDs, func(id int) bool { return len(places[id]) == 0 }); i >= 0 {
			s.breach("the backup %s lacks message %d", saved, savedIDs[i])
		}
	}
}

func (s *usage) redriveOrCancel() {
	err := attempt(5*sec, func(ctx context.Context) error {
		r, err := s.client.StartRedrive(ctx, &tierqv1.StartRedriveRequest{Queue: s.name, Group: group,
			RatePerSecond: pick[uint32](s.run, 0, 10)})
		if err == nil && s.oneIn(4) {
			time.Sleep(s.upTo(300 * ms))
			_, err = s.client.CancelRedrive(ctx, s.name, r.Id)
		}
		return err
	})
	s.detail("admin", "%s: redrive: %v", s.name, err)
}

// placesOf returns where some queues hold each message.
func (s *usage) placesOf(c *client.Client, queues ...string) map[int][]string {
	places := map[int][]string{}
	for _, name := range queues {
		for _, m := range s.contents(c, name) {
			places[idOf(m.Body)] = append(places[idOf(m.Body)], fmt.Sprint(name, "/", m.Partition, "/", m.Address))
		}
	}
	return places
}

// restoreInTenant restores a backup into a new tenant, and returns a client of that tenant.
func (s *usage) restoreInTenant(dir string) *client.Client {
	const tenant = "restored"
	c := s.newClient(tenant)
	s.finally("a backup cannot be restored", func(ctx context.Context) error {
		if err := s.client.PutTenant(ctx, &tierqv1.Tenant{Name: tenant}); err != nil {
			return err
		}
		return errorOf(backup.Restore(ctx, c, dir, backup.RestoreOptions{}))
	})
	s.count("operation: restore")
	return c
}

// useMove moves messages to another queue, away from a slow consumer. Each message reaches the consumer or the target.
// The target stores it once, and keeps the order of each key.
func useMove(s *usage) func() {
	target, spec := s.name+"-target", client.QueueSpec{Partitions: s.oneOrTwo(), KeyOrder: s.oneIn(2)}
	s.declareIn(s.client, target, client.QueueSpec{Partitions: s.oneOrTwo(), Log: true}, retrying())
	s.declare(spec, retrying())
	s.every(400*ms, func(n int) { s.put(client.Message{Body: bodyOf(n), Key: bodyOf(n % 4)}) })
	consuming, stop := context.WithCancel(s.ctx)
	go func() {
		for ; consuming.Err() == nil; time.Sleep(s.upTo(2 * sec)) {
			for _, h := range s.take(consuming, s.client, group, client.ReceiveOptions{}) {
				time.Sleep(s.upTo(500 * ms))
				_, _ = s.ack(h)
			}
		}
	}()
	request := &tierqv1.StartMessageMoveRequest{Queue: s.name, Spec: &tierqv1.MessageMoveSpec{Group: group,
		Query: &tierqv1.MessageQuery{}, ToQueue: target, TakeHeld: s.oneIn(3),
		RatePerSecond: pick[uint32](s.run, 0, 10)}}
	s.every(4*sec, func(int) {
		err := attempt(5*sec, func(ctx context.Context) error {
			m, err := s.client.StartMessageMove(ctx, request)
			if err == nil && s.oneIn(4) {
				time.Sleep(s.upTo(300 * ms))
				_, err = s.client.CancelMessageMove(ctx, s.name, m.Id)
			}
			return err
		})
		s.detail("admin", "%s: move: %v", s.name, err)
	})
	return func() {
		stop()
		s.finally("the source does not get empty", func(ctx context.Context) error {
			if left := s.contents(s.client, s.name); len(left) > 0 {
				_, err := s.client.StartMessageMove(ctx, request)
				return fmt.Errorf("%d messages are left: %v", len(left), err)
			}
			return nil
		})
		arrived := s.storedOnce(target)
		for id := range s.done {
			arrived[id] = true
		}
		s.must(firstMissing(s.owed, arrived), "feature move: a message is lost")
		last := map[string]int{}
		for _, m := range s.contents(s.client, target) {
			if id := idOf(m.Body); spec.KeyOrder && s.owed[id] {
				if id < last[string(m.Key)] {
					s.breach("the target has message %d behind message %d of its key", id, last[string(m.Key)])
				}
				last[string(m.Key)] = id
			}
		}
	}
}

// useBulk has a consumer that puts messages off for long. A search finds each of them, and none comes again until an
// operator retries it, or buries and redrives it.
func useBulk(s *usage) func() {
	const putOffFor = 10 * time.Hour
	s.declare(client.QueueSpec{Partitions: s.oneOrTwo()}, retrying())
	s.every(sec, func(n int) { s.put(client.Message{Body: bodyOf(n)}) })
	putOff, touched := map[int]time.Time{}, idSet{}
	waits := func(id int, at time.Time) bool {
		since, ok := putOff[id]
		return ok && since.Before(at) && !touched[id] && s.clockSlack(since) < putOffFor
	}
	s.serve(s.ctx, group, client.ReceiveOptions{Max: 8, Wait: sec}, func(h handed) {
		if waits(h.id, h.asked) {
			s.breach("%v comes although it is put off", h)
		}
		if s.quiet || h.Attempt > 1 || h.Round > 0 {
			_, _ = s.ack(h)
		} else if tookEffect(s.client.NackWith(s.ctx, s.name, group, putOffFor, client.Failure{Reason: "later",
			Detail: "a stack"}, h.Receipt)) {
			putOff[h.id] = time.Now()
		}
	})
	s.every(3*sec, func(int) {
		_ = attempt(5*sec, func(ctx context.Context) error {
			began := time.Now()
			found, err := s.search(ctx, tierqv1.MessageState_MESSAGE_STATE_RETRYING)
			if s.checkError("a search", err); err != nil || len(found) == 0 {
				return err
			}
			for _, id := range s.owed.sorted() {
				is := func(m *tierqv1.BrowsedMessage) bool { return idOf(m.Body) == id }
				if waits(id, began) && !slices.ContainsFunc(found, is) {
					s.breach("a search does not find message %d, which is put off", id)
				}
			}
			m := pick(s.run, found...)
			touched[idOf(m.Body)] = true
			_, err = s.act(ctx, &tierqv1.ActOnMessagesRequest{Partition: &m.Partition, Addresses: []uint64{m.Address},
				Act: pick(s.run, tierqv1.Act_ACT_RETRY, tierqv1.Act_ACT_BURY)})
			s.checkError("a bulk action", err, code.Skipped)
			return err
		})
	})
	return func() {
		for id := range putOff {
			touched[id] = true
		}
		s.finally("a retry or a redrive leaves a message", func(ctx context.Context) error {
			_, err := s.client.StartRedrive(ctx, &tierqv1.StartRedriveRequest{Queue: s.name, Group: group})
			time.Sleep(sec)
			return cmp.Or(err, s.retryAll(ctx), firstMissing(s.owed, s.done))
		})
	}
}

// search returns the group's messages in a state.
func (s *usage) search(ctx context.Context, state tierqv1.MessageState) (found []*tierqv1.BrowsedMessage, _ error) {
	request := &tierqv1.FindMessagesRequest{Queue: s.name, Group: group, WithHistory: true,
		Query: &tierqv1.MessageQuery{States: []tierqv1.MessageState{state}}}
	for {
		page, err := s.client.FindMessages(ctx, request)
		for _, m := range page.GetMessages() {
			found = append(found, m.Message)
		}
		if err != nil || page.NextAddress == 0 {
			return found, err
		}
		request.FromPartition, request.FromAddress = page.NextPartition, page.NextAddress
	}
}

// act runs a bulk action on the group to its end, and returns how many messages it has changed.
func (s *usage) act(ctx context.Context, request *tierqv1.ActOnMessagesRequest) (changed uint64, _ error) {
	for request.Queue, request.Group = s.name, group; ; {
		r, err := s.client.ActOnMessages(ctx, request)
		s.detail("admin", "%v: %v, %v", request, r, err)
		if changed += r.GetChanged(); err != nil || r.NextAddress == 0 {
			return changed, err
		}
		request.FromPartition, request.FromAddress, request.ToAddress = r.NextPartition, r.NextAddress, r.ToAddress
	}
}

func (s *usage) retryAll(ctx context.Context) error {
	all := &tierqv1.MessageQuery{}
	return errorOf(s.act(ctx, &tierqv1.ActOnMessagesRequest{Act: tierqv1.Act_ACT_RETRY, Query: all}))
}
