//go:build sim && linux && amd64

package main

import (
	"time"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

// The commands that must bind later deliveries (G11). Each races with a consumer.

// useDelayed cancels and reschedules delayed messages, often in the last moment. A cancelled message never comes, a
// rescheduled one does not come early, and all others come.
func useDelayed(s *usage) func() {
	const later = 3 * sec
	s.declare(client.QueueSpec{Partitions: s.oneOrTwo()}, retrying())
	cancelled, rescheduled, came := idSet{}, map[int]time.Time{}, map[int]time.Time{}
	judge := func(id int) {
		at, hasCome := came[id]
		if since, ok := rescheduled[id]; hasCome && ok && at.Sub(since) < later-s.clockSlack(since) {
			s.breach("message %d comes %v after a confirmed reschedule by %v", id, at.Sub(since), later)
		} else if hasCome && cancelled[id] {
			s.breach("message %d comes, and its cancel is confirmed", id)
		}
	}
	change := func(id int, p client.Published) {
		var err error
		if began := time.Now(); s.oneIn(3) {
			_, err = s.client.RescheduleDelayed(s.ctx, &tierqv1.RescheduleDelayedRequest{Queue: s.name,
				Partition: &p.Partition, Address: p.Address, DelayMs: uint64(later.Milliseconds())})
			if s.detail("users", "%s: reschedule of %d: %v", s.name, id, err); err == nil {
				rescheduled[id] = began
			}
		} else {
			err = s.client.CancelDelayed(s.ctx, &tierqv1.CancelDelayedRequest{Queue: s.name, Partition: &p.Partition,
				Address: p.Address})
			s.detail("users", "%s: cancel of %d: %v", s.name, id, err)
			if cancelled[id] = err == nil; !hadNoEffect(err) {
				delete(s.owed, id)
			}
		}
		s.noteCommand("change of a delay", err, code.Skipped, code.UnknownMessage)
		judge(id)
	}
	s.every(sec, func(n int) {
		delay, sent := (sec + s.upTo(4*sec)).Round(ms), time.Now()
		if answers, ok := s.put(client.Message{Body: bodyOf(n), Delay: delay}); ok && !s.oneIn(4) {
			s.working.Go(func() {
				time.Sleep(pick(s.run, s.upTo(delay), time.Until(sent.Add(delay-s.upTo(30*ms)))))
				change(n, answers[0])
			})
		}
	})
	s.serve(s.ctx, group, client.ReceiveOptions{Max: 8}, func(h handed) {
		if came[h.id].IsZero() {
			came[h.id] = h.got
		}
		judge(h.id)
		_, _ = s.ack(h)
	})
	return func() {
		s.awaitDone()
		s.awaitEnds()
	}
}

func (s *usage) noteCommand(name string, err error, refusals ...code.Code) {
	if s.checkError("a "+name, err, refusals...); err == nil {
		s.count("operation: " + name)
	}
}

// useRemove takes the oldest messages away from a slow consumer, by a removal, the cancel of a job or a purge. No
// receive that begins after the confirmation gets them, all other messages come, and the group counts the removals.
func useRemove(s *usage) func() {
	s.declare(client.QueueSpec{Partitions: 1, KeyOrder: s.oneIn(3)}, retrying())
	published, removed, counted := map[int]client.Published{}, map[int]time.Time{}, uint64(0)
	s.every(300*ms, func(n int) {
		if answers, ok := s.put(client.Message{Body: bodyOf(n), Key: bodyOf(n % 3)}); ok {
			published[n] = answers[0]
		}
	})
	s.every(sec, func(int) {
		var waiting []int
		for _, id := range s.owed.sorted() {
			if !s.done[id] && len(waiting) < 3 {
				waiting = append(waiting, id)
			}
		}
		if len(waiting) == 0 {
			return
		}
		last := s.rand.IntN(len(waiting))
		ids, changed, err := waiting[last:last+1], uint64(0), error(nil)
		switch p := published[waiting[last]]; s.rand.IntN(4) {
		case 0:
			var r *tierqv1.PurgeQueueResponse
			r, err = s.client.PurgeQueue(s.ctx, &tierqv1.PurgeQueueRequest{Queue: s.name, ToAddress: p.Address})
			ids, changed = waiting[:last+1], min(1, r.GetPurged())
			s.noteCommand("purge", err)
		case 1:
			var outcome client.CancelOutcome
			outcome, err = s.client.CancelJob(s.ctx, p.ID(), client.CancelOptions{Interrupt: s.oneIn(2)})
			if s.noteCommand("cancel of a job", err); outcome == client.JobCancelled {
				changed = 1
			}
		default:
			changed, err = s.act(s.ctx, &tierqv1.ActOnMessagesRequest{Act: tierqv1.Act_ACT_REMOVE,
				Addresses: []uint64{p.Address}, TakeHeld: s.oneIn(2)})
			s.noteCommand("removal", err)
		}
		s.detail("admin", "%s: removal of %v: changed %d, %v", s.name, ids, changed, err)
		for _, id := range ids {
			if !hadNoEffect(err) { // The client may have repeated the call, so "unchanged" promises nothing.
				delete(s.owed, id)
			}
			if err == nil && changed > 0 {
				removed[id] = time.Now()
			}
		}
		if err == nil && !s.done[ids[0]] {
			counted += changed
		}
	})
	s.serveSlowly(func(h handed) {
		if at, ok := removed[h.id]; ok && at.Before(h.asked) {
			s.breach("%v comes to a receive that began %v after its removal was confirmed", h, h.asked.Sub(at))
		}
		_, _ = s.ack(h)
	})
	return func() {
		s.awaitDone()
		if ends := s.awaitEnds(); ends.Removed < counted {
			s.breach("%d removals are confirmed, and the group counts %v", counted, ends)
		}
	}
}

// usePause pauses and resumes a queue or its group, while a consumer at each host asks for messages.
func usePause(s *usage) func() {
	s.queue = s.awaitQueue(workload{pause: sec, consumer: competing, spec: client.QueueSpec{Partitions: 1}})
	s.name = s.queue.name
	s.operating.Go(func() {
		for ; !s.quiet; time.Sleep(s.upTo(4 * sec)) {
			s.try(pausing, s.queue)
		}
	})
	return func() {}
}
