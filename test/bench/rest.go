package main

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"
)

const (
	// busyRate is the messages a second of the queue that is used beside the backlog of the part disk.
	busyRate = 2000
	// busyTick is how often that queue gets its messages.
	busyTick = 10 * time.Millisecond
)

func diskRow(o *options) row {
	return row{
		name: mebibytes(o.fillMiB) + " of JSON beside a busy queue", part: partDisk, kind: resting, bytes: 1024,
		queues: 2, messages: o.fillMiB << 10,
	}
}

// jsonBodies returns a pool of JSON records. Their names repeat and their values are random, as in a stream of events.
func jsonBodies(size int) bodies {
	random := rand.New(rand.NewPCG(1, 2))
	states := []string{"created", "paid", "packed", "shipped", "delivered", "returned"}
	pool := make([]byte, 0, size+1024)
	for len(pool) < size {
		pool = fmt.Appendf(pool, `{"type":"order.updated","order_id":%d,"customer":{"id":%d,"country":"DE",`+
			`"newsletter":%t},"state":%q,"currency":"EUR","amount_cents":%d,"updated_at":"2027-01-09T12:%02d:%02dZ"}`,
			random.IntN(1e8), random.IntN(1e6), random.IntN(2) == 0, states[random.IntN(len(states))],
			random.IntN(1e5), random.IntN(60), random.IntN(60))
	}
	return bodies{pool: pool}
}

// fillAndRest fills the first queue with JSON while the second one is in use, and then leaves the servers alone. Its
// note has the most disk space that the servers have taken, and the space at the end.
func (s *stage) fillAndRest(ctx context.Context, m *meter, rest time.Duration) (figures, error) {
	var background sync.WaitGroup
	var peak int64
	watching, stopWatching := context.WithCancel(ctx)
	background.Go(func() {
		for pause(watching, time.Second) == nil {
			peak = max(peak, s.servers.diskBytes())
		}
	})
	filling, filled := context.WithCancel(ctx)
	var busyErr error
	background.Go(func() { busyErr = s.keepBusy(ctx, 1, filling.Done()) })

	backlog := &stage{peer: s.peer, servers: s.servers, row: s.row, bodies: jsonBodies(poolBytes)}
	backlog.row.queues = 1
	f, err := backlog.fill(ctx, m)
	filled()
	if err == nil {
		err = pause(ctx, rest)
	}
	stopWatching()
	background.Wait()
	last := s.servers.diskBytes()
	f.note = fmt.Sprintf("disk of all servers: at most %d MiB, and %d MiB after %v", max(peak, last)>>20, last>>20, rest)
	return f, errors.Join(err, busyErr)
}

// keepBusy publishes to a queue at busyRate and consumes from it, until stop is closed and all is delivered.
func (s *stage) keepBusy(ctx context.Context, queue int, stop <-chan struct{}) error {
	consuming, stopConsuming := context.WithCancel(ctx)
	var consumer sync.WaitGroup
	defer consumer.Wait()
	defer stopConsuming()
	consumer.Go(func() { _ = s.peer.Consume(consuming, queue, s.handle) }) // A failure shows in the deliveries.
	var answered answers
	var sent int64
	ticks := time.NewTicker(busyTick)
	defer ticks.Stop()
	for began := time.Now(); ; {
		select {
		case <-ticks.C:
			for ; float64(sent) < time.Since(began).Seconds()*busyRate; sent++ {
				s.peer.Async(ctx, shared, queue, s.bodies.next(s.row.bytes), answered.note)
			}
		case <-stop:
			if !await(ctx, drainTime, func() bool { return answered.count() >= sent && s.delivered.Load() >= sent }) {
				return fmt.Errorf("the busy queue has delivered %d of %d messages", s.delivered.Load(), sent)
			}
			return answered.check(sent)
		}
	}
}
