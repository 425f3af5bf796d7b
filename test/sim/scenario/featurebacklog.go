//go:build sim && linux && amd64

package main

import (
	"context"
	"fmt"
	"time"

	"github.com/tierq/tierq/queue/client"
)

// useBacklog has more messages wait than a home tracks one by one: for a retry, for their key, or for their key's rate.
// None comes early or out of order, newer messages pass them, and all come in the end.
func useBacklog(s *usage) func() {
	const keys, batch, wait = 17_000, 1000, 20 * sec
	spec, g := client.QueueSpec{Partitions: 1, KeyOrder: !s.oneIn(3)}, retrying()
	limited := s.oneIn(2)
	if g.Lease = 10 * sec; limited {
		g.RatePerKey = client.Rate{Count: 2, Period: time.Minute, Burst: 1}
	}
	s.declare(spec, g)
	s.say("users", "%s: a rate for each key %v", s.name, limited)
	total := keys + batch // The first keys have a second message.
	for first := 1; first <= total; first += batch {
		var messages []client.Message
		for id := first; id < first+batch; id++ {
			messages = append(messages, client.Message{Body: bodyOf(id), Key: bodyOf(id % keys)})
		}
		s.put(messages...)
	}
	putOff := map[int]time.Time{}
	work := func(got []handed) {
		var acks, nacks []string
		began := time.Now()
		for _, h := range got {
			at, ok := putOff[h.id]
			if ok && h.Attempt > 1 && h.got.Sub(at) < wait-s.clockSlack(at) {
				s.breach("%v comes %v after a nack with a delay of %v", h, h.got.Sub(at), wait)
			}
			if spec.KeyOrder && h.id > keys && h.id <= total && !s.done[h.id-keys] {
				s.breach("%v comes before the earlier message of its key", h)
			}
			if h.Attempt == 1 && h.id <= keys {
				nacks = append(nacks, h.Receipt)
			} else {
				acks, s.done[h.id] = append(acks, h.Receipt), true
			}
		}
		if len(acks) > 0 {
			_, _ = s.client.Ack(s.ctx, s.name, group, acks...)
		}
		if len(nacks) == 0 {
			return
		}
		results, _ := s.client.Nack(s.ctx, s.name, group, wait, "later", nacks...)
		ids := map[string]int{}
		for _, h := range got {
			ids[h.Receipt] = h.id
		}
		for _, r := range results {
			if r.Err == nil {
				putOff[ids[r.Receipt]] = began
			}
		}
	}
	go func() {
		for s.ctx.Err() == nil {
			work(s.take(s.ctx, s.client, group, client.ReceiveOptions{Max: batch}))
			time.Sleep(100 * ms)
		}
	}()
	s.put(client.Message{Body: bodyOf(total + 1), Key: []byte("newer")})
	s.within(wait-2*sec, "feature backlog: a newer message waits", func(context.Context) error {
		if !s.done[total+1] {
			return fmt.Errorf("%d messages are put off", len(putOff))
		}
		return nil
	})
	return s.awaitDone
}
