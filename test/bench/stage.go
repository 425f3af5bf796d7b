package main

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
)

// callers is how many calls are in flight while a stage is set.
const callers = 32

// stage is a system that is ready for a row: the queues exist, every client has published once, and the consumers have
// handled those messages.
type stage struct {
	peer    peer
	servers *servers
	row     row
	bodies  bodies

	// delivered counts what the consumers have handled.
	delivered atomic.Int64
	// loop is the open loop that hears of deliveries, if any; loops counts those that there were.
	loop  atomic.Pointer[openLoop]
	loops uint32

	stopConsumers context.CancelFunc
	consumers     sync.WaitGroup
}

func (s *stage) prepare(ctx context.Context) error {
	if p, ok := s.peer.(featurePeer); ok {
		p.Use(s.row.feature)
	}
	if err := s.peer.Queues(ctx, s.row.queues); err != nil {
		return fmt.Errorf("create queues: %w", err)
	}
	if s.row.kind == idling {
		return nil
	}
	if err := s.peer.Connect(ctx, s.row.clients); err != nil {
		return fmt.Errorf("connect clients: %w", err)
	}
	if s.row.consume {
		s.consume()
	}
	first := max(s.row.clients, s.row.queues)
	w := newWindow(s, callers)
	w.publish(ctx, func(sent int64) bool { return sent < int64(first) })
	if err := w.finish(ctx); err != nil {
		return fmt.Errorf("first messages: %w", err)
	}
	if s.row.consume && !await(ctx, drainTime, func() bool { return s.delivered.Load() >= int64(first) }) {
		return fmt.Errorf("only %d of the first %d messages were delivered", s.delivered.Load(), first)
	}
	s.delivered.Store(0)
	return nil
}

// route says which client publishes a message, and to which queue. A client keeps to one queue.
func (s *stage) route(message int64) (client, queue int) {
	if s.row.clients == 0 {
		return shared, int(message % int64(s.row.queues))
	}
	client = int(message % int64(s.row.clients))
	return client, client % s.row.queues
}

// consume starts a consumer for each queue. A consumer that gives up fails the system.
func (s *stage) consume() {
	ctx, stop := context.WithCancel(s.servers.ctx)
	s.stopConsumers = stop
	for q := range s.row.queues {
		s.consumers.Go(func() {
			if err := s.peer.Consume(ctx, q, s.handle); ctx.Err() == nil {
				s.servers.fail(fmt.Errorf("a consumer ended: %v", err))
			}
		})
	}
}

func (s *stage) handle(body []byte) {
	s.delivered.Add(1)
	if l := s.loop.Load(); l != nil {
		l.handle(body)
	}
}

// close stops the consumers and waits for them.
func (s *stage) close() {
	if s.stopConsumers != nil {
		s.stopConsumers()
	}
	s.consumers.Wait()
}
