package admission

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tierq/tierq/node/internal/budget"
)

const (
	// usualMessage is the size that is assumed for a queue's messages until one has been seen: the default limit.
	usualMessage = 1 << 20
	// pollReserved is how long a poll keeps its room. A home that has a message answers sooner.
	pollReserved = 100 * time.Millisecond
)

// remoteReceives has the state of each queue from which this host is receiving at other hosts.
type remoteReceives struct {
	mu     sync.Mutex
	queues map[budget.Key]*remoteQueue
}

type remoteQueue struct {
	receives int
	// message is the size of the first message of the last answer. A home sends that message whatever was asked for.
	message int
	polls   map[*Remote]context.CancelFunc
}

// Remote is the part of an answer that is asked of another host.
type Remote struct {
	// MaxBytes is how much may be asked for.
	MaxBytes int

	answer  *Answer
	queue   *remoteQueue
	release func() // returns the reserved room, once
	done    atomic.Bool
}

// Ask finds room for up to maxBytes from another host, and may wait until end for it. The error is a BACKPRESSURE
// refusal. Otherwise the caller must call Done.
//
// A request that does not wait for messages reserves its room. A long poll would hold that room for seconds, so it asks
// for little, and stop is called to end the poll once its queue is short of room. stop is nil for other requests.
//
// down says whether the other host is silent or stalled. A request to such a host lasts until its timeout, and a few of
// them would hold all the room of their tenant. So a request holds no room while its host is down.
func (a *Answer) Ask(ctx context.Context, maxBytes int, end time.Time, stop context.CancelFunc,
	down func() bool) (*Remote, error) {
	all, p := &a.gate.remote, &a.gate.answers
	r := &Remote{answer: a, release: func() {}}
	message, polls := all.enter(r)
	free := p.Free(a.key)
	switch {
	case down():
		r.MaxBytes = min(maxBytes, a.gate.leastBatch())
	case stop != nil && !p.IsShort(a.key):
		r.MaxBytes = min(maxBytes, max(free/batchShare/(polls+1), a.gate.leastBatch()))
	default:
		r.MaxBytes = min(maxBytes, max(free/batchShare, a.gate.leastBatch()))
		bytes := min(max(r.MaxBytes, message), p.Share())
		if !p.TryTake(a.key, bytes) && !a.await(ctx, bytes, end) {
			all.leave(r, 0, false)
			return nil, p.refusal(ctx)
		}
		r.release = sync.OnceFunc(func() { p.Return(a.key, bytes) })
		r.releaseWhen(func() bool { return stop != nil || down() })
	}
	if stop != nil {
		all.mu.Lock()
		r.queue.polls[r] = stop
		all.mu.Unlock()
	}
	return r, nil
}

// releaseWhen returns the reserved room as soon as due says so. It asks after each pollReserved, until Done.
func (r *Remote) releaseWhen(due func() bool) {
	time.AfterFunc(pollReserved, func() {
		switch {
		case r.done.Load():
		case due():
			r.release()
		default:
			r.releaseWhen(due)
		}
	})
}

// Done charges what the other host has sent: so many bytes, of which its first message has first.
func (r *Remote) Done(bytes, first int) {
	a, p := r.answer, &r.answer.gate.answers
	if bytes > callBytes {
		a.mu.Lock()
		if !a.ended {
			p.Force(a.key, bytes)
			a.held, a.used = a.held+bytes, a.used+bytes
		}
		a.mu.Unlock()
	}
	r.done.Store(true)
	r.release()
	a.gate.remote.leave(r, first, bytes > callBytes && p.IsShort(a.key))
}

func (all *remoteReceives) enter(r *Remote) (message, polls int) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if r.queue = all.queues[r.answer.key]; r.queue == nil {
		r.queue = &remoteQueue{message: usualMessage, polls: map[*Remote]context.CancelFunc{}}
		all.queues[r.answer.key] = r.queue
	}
	r.queue.receives++
	return r.queue.message, len(r.queue.polls)
}

// leave takes the size of the first message that r has got, if any. It ends the queue's polls if room is short.
func (all *remoteReceives) leave(r *Remote, first int, short bool) {
	all.mu.Lock()
	defer all.mu.Unlock()
	q := r.queue
	if delete(q.polls, r); first > 0 {
		q.message = first
	}
	if short {
		for _, stop := range q.polls {
			stop()
		}
		clear(q.polls)
	}
	if q.receives--; q.receives == 0 {
		delete(all.queues, r.answer.key)
	}
}
