package admission

import (
	"context"
	"sync/atomic"
	"time"

	"github.com/tierq/tierq/node/internal/budget"
)

// retryAfterMs is the pause that a refusal for the budget asks for.
const retryAfterMs = 100

// Hold is the charge of one message. Its owner must call Release. Only Retain is safe for concurrent use.
type Hold struct {
	call   *Call
	key    budget.Key // changes only while nothing is charged
	pool   *pool      // nil: nothing is charged
	bytes  int
	built  int // the cost of the message's elements; the answer has a result for each
	answer int // charged to the pool of answers
	waited time.Duration
	served bool
	// oversize says that the gate's OversizeLimiter has admitted the message.
	oversize bool
	others   atomic.Int32 // users of the request beside the owner; -1 after the last user
}

// resize sets the charge to the fixed one plus bytes. buffered is the memory that the message occupies so far, and
// unread is how much the client may send meanwhile. A message above the share is charged the share, so it runs alone.
func (h *Hold) resize(ctx context.Context, bytes, buffered, unread int) error {
	c := h.call
	p := c.poolFor(c.fixedBytes + bytes)
	if h.pool == nil && c.procedure.Publish && c.gate.refusePublish != nil {
		if refusal := c.gate.refusePublish(); refusal != nil {
			return refusal
		}
	}
	if h.pool == &c.gate.large && c.fixedBytes+bytes <= h.bytes {
		p = h.pool
	}
	bytes = min(c.fixedBytes+bytes, p.Share())
	switch {
	case p == h.pool && bytes == h.bytes:
	case p == h.pool && bytes < h.bytes:
		p.Return(h.key, h.bytes-bytes)
	case p == h.pool && p.Grow(h.key, bytes-h.bytes):
	default:
		h.returnRequest()
		if p.TryTake(h.key, bytes) {
			break
		}
		if large := &c.gate.large; p != large && large.Borrow(h.key, bytes) { // Small requests may use idle room.
			p = large
		} else if err := h.take(ctx, p, bytes, buffered, unread); err != nil {
			return err
		}
	}
	h.pool, h.bytes = p, bytes
	return nil
}

func (h *Hold) take(ctx context.Context, p *pool, bytes, buffered, unread int) error {
	c := h.call
	if p.TryTake(h.key, bytes) {
		return nil
	}
	if unread = c.unreadInMemory(buffered, unread); c.gate.park(c.conn, unread) {
		defer c.gate.park(c.conn, -unread)
		began := time.Now()
		left := budget.Patience{Stall: patience, Total: mostPatience - h.waited}
		ok := p.Take(ctx, h.key, bytes, c.fixedBytes+buffered+unread, left)
		if h.waited += time.Since(began); ok {
			return nil
		}
	}
	return p.refusal(ctx)
}

// ReservePage takes room for a page of a queue's stored messages before the page is built. The error is a BACKPRESSURE
// refusal.
func ReservePage(ctx context.Context, queue string) error {
	a := AnswerOf(WithAnswer(ctx, queue))
	a.needed = min(pageBytes, a.gate.answers.Share()/4)
	return a.Await(ctx, time.Time{})
}

// Served gives the request's bytes back, and charges the answer until Release. A client that does not read its
// answers then holds up no other request.
func (h *Hold) Served() {
	if h.served {
		return
	}
	h.served = true
	h.leave()
	h.answer += h.built
	h.call.gate.answers.Force(h.key, h.built)
}

// Release gives everything back. It may be called more than once.
func (h *Hold) Release() {
	if !h.served {
		h.served = true
		h.leave()
	}
	if h.answer > 0 {
		h.call.gate.answers.Return(h.key, h.answer)
		h.answer = 0
	}
}

func (h *Hold) leave() {
	if h.others.Add(-1) < 0 {
		h.returnRequest()
	}
}

func (h *Hold) returnRequest() {
	if h.pool != nil {
		h.pool.Return(h.key, h.bytes)
		h.pool, h.bytes = nil, 0
	}
}

type holdKey struct{}

// Context returns a context in which Retain finds h.
func (h *Hold) Context(ctx context.Context) context.Context {
	return context.WithValue(ctx, holdKey{}, h)
}

// Retain keeps the request of ctx charged until release is called, for work that goes on after its caller has left.
// It must be called while the request is being served. It does nothing if ctx has no request.
func Retain(ctx context.Context) (release func()) {
	h, ok := ctx.Value(holdKey{}).(*Hold)
	if !ok {
		return func() {}
	}
	h.others.Add(1)
	return h.leave
}
