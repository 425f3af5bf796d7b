package admission

import (
	"context"
	"sync"
	"time"

	"github.com/tierq/tierq/node/internal/budget"
)

// Answer charges the messages of a receive to its queue before they are leased, and until they are being written. It
// implements home.ReceiveMemory. Safe for concurrent use, because a receive may ask several partitions at once.
//
// An answer takes at most an eighth of what its queue has left, or one message. So batches shrink as room gets short,
// and a receive waits only if not even one message fits. The first callBytes are free.
type Answer struct {
	gate *Gate
	key  budget.Key

	mu     sync.Mutex
	held   int  // of the pool
	used   int  // by messages
	most   int  // that messages may use; 0: not decided yet
	needed int  // the size of a first message that found no room
	ended  bool // a late answer of another host must not be charged any more
}

// batchShare is the divisor of that eighth.
const batchShare = 8

type answerKey struct{}

// WithAnswer returns a context in which AnswerOf finds the answer to a receive from a queue. The answers of the call
// that ctx belongs to are charged to that queue from now on, and the call's end releases the answer. Without a call,
// ctx stays as it is.
func WithAnswer(ctx context.Context, queue string) context.Context {
	c, _ := ctx.Value(callKey{}).(*Call)
	if c == nil {
		return ctx
	}
	a := &Answer{gate: c.gate, key: budget.Key{Tenant: c.tenant, Queue: queue}}
	if c.answer.Swap(a).end(); c.over.Load() {
		a.end()
	}
	return context.WithValue(ctx, answerKey{}, a)
}

// WithAnswer is the function WithAnswer for a receive that has not passed the gate. The end of ctx releases the answer.
func (g *Gate) WithAnswer(ctx context.Context, caller Caller) context.Context {
	a := &Answer{gate: g, key: caller}
	context.AfterFunc(ctx, a.end)
	return context.WithValue(ctx, answerKey{}, a)
}

// AnswerOf returns the answer that ctx belongs to, or nil.
func AnswerOf(ctx context.Context) *Answer {
	a, _ := ctx.Value(answerKey{}).(*Answer)
	return a
}

// Charge implements home.ReceiveMemory.
func (a *Answer) Charge(bytes int, first bool) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	p := &a.gate.answers
	if a.ended {
		return true // Nobody would return the bytes.
	}
	bytes = min(bytes, p.Share())
	if lacks := a.used + bytes - a.held - callBytes; lacks > 0 {
		if a.most == 0 {
			a.most = max(a.held+p.Free(a.key)/batchShare, callBytes)
		}
		more := max(lacks, min(a.used, a.most-a.held)) // Doubling saves most calls of the pool.
		if a.used > 0 && a.used+bytes > a.most || !p.TryTake(a.key, more) {
			if first {
				a.needed = bytes
			}
			return false
		}
		a.held += more
	}
	a.used, a.needed = a.used+bytes, 0
	return true
}

// Idle implements home.ReceiveMemory: a long poll holds nothing while it waits.
func (a *Answer) Idle() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.used == 0 {
		a.returnLocked(a.held)
	}
}

// Lacks says whether a partition has a message that is ready, and the answer has no room even for that one. A nil
// answer lacks nothing.
func (a *Answer) Lacks() bool {
	if a == nil {
		return false
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.needed > 0
}

// IsShort says whether the unread answers of the queue take nearly all of its room. A nil answer is never short.
func (a *Answer) IsShort() bool { return a != nil && a.gate.answers.IsShort(a.key) }

// Await waits for the room that the answer lacks, until end but at least for a moment. The error is a BACKPRESSURE
// refusal.
func (a *Answer) Await(ctx context.Context, end time.Time) error {
	a.mu.Lock()
	bytes := max(a.needed, a.gate.leastBatch())
	a.needed = 0
	if a.used == 0 {
		a.returnLocked(a.held)
	}
	a.mu.Unlock()
	if !a.await(ctx, bytes, end) {
		return a.gate.answers.refusal(ctx)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.held += bytes; a.ended {
		a.returnLocked(bytes)
	}
	return nil
}

func (a *Answer) await(ctx context.Context, bytes int, end time.Time) bool {
	wait := time.Until(end)
	return a.gate.answers.Take(ctx, a.key, bytes, 0,
		budget.Patience{Stall: max(wait, patience), Total: max(wait, mostPatience)})
}

// Release gives everything back. The answer can be used again. A nil answer has nothing to give.
func (a *Answer) Release() {
	if a == nil {
		return
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.returnLocked(a.held)
	a.used, a.needed = 0, 0
}

// end is the last Release.
func (a *Answer) end() {
	if a != nil {
		a.mu.Lock()
		a.ended = true
		a.mu.Unlock()
		a.Release()
	}
}

func (a *Answer) returnLocked(bytes int) {
	if a.most = 0; bytes > 0 {
		a.held -= bytes
		a.gate.answers.Return(a.key, bytes)
	}
}

// leastBatch is the room that a receive waits for. Less would not be worth the turn.
func (g *Gate) leastBatch() int { return g.answers.Share() / 256 }
