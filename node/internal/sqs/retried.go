package sqs

import (
	"container/list"
	"context"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

const (
	// attemptLife is how long a ReceiveRequestAttemptId is remembered, and attemptBytes bounds what a host keeps.
	attemptLife  = 5 * time.Minute
	attemptBytes = 32 << 20
	// messageOverhead is about the memory of a remembered message beside its encoded size.
	messageOverhead = 512
)

type attemptKey struct {
	queueID uint64
	id      string
}

type attempt struct {
	key      attemptKey
	at       time.Time
	messages []incoming
	bytes    int
}

// retriedReceives holds the answers to receives with a ReceiveRequestAttemptId. Safe for concurrent use.
type retriedReceives struct {
	mu    sync.Mutex
	byKey map[attemptKey]*list.Element
	byAge list.List // of *attempt
	bytes int
}

func newRetriedReceives() *retriedReceives {
	return &retriedReceives{byKey: map[attemptKey]*list.Element{}}
}

func (r *retriedReceives) put(key attemptKey, messages []incoming) {
	a := &attempt{key: key, at: time.Now(), messages: messages}
	for _, m := range messages {
		a.bytes += proto.Size(m.Message) + messageOverhead
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	if e := r.byKey[key]; e != nil {
		r.removeLocked(e)
	}
	r.byKey[key], r.bytes = r.byAge.PushBack(a), r.bytes+a.bytes
	r.trimLocked()
}

func (r *retriedReceives) get(key attemptKey) []incoming {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.trimLocked()
	if e := r.byKey[key]; e != nil {
		return e.Value.(*attempt).messages
	}
	return nil
}

func (r *retriedReceives) trimLocked() {
	for e := r.byAge.Front(); e != nil; e = r.byAge.Front() {
		if r.bytes <= attemptBytes && time.Since(e.Value.(*attempt).at) < attemptLife {
			return
		}
		r.removeLocked(e)
	}
}

func (r *retriedReceives) removeLocked(e *list.Element) {
	a := r.byAge.Remove(e).(*attempt)
	delete(r.byKey, a.key)
	r.bytes -= a.bytes
}

func (c *call) attemptKey(q target) (attemptKey, bool) {
	if !q.fifo() || c.ReceiveRequestAttemptID == nil {
		return attemptKey{}, false
	}
	return attemptKey{q.ID, string(*c.ReceiveRequestAttemptID)}, true
}

func (c *call) rememberReceive(q target, messages []incoming) {
	if key, ok := c.attemptKey(q); ok {
		c.retries.put(key, messages)
	}
}

// receivedBefore returns the messages of an earlier receive with the same attempt id, if all are still in flight under
// the same handles. The extend proves that, and begins their visibility timeout anew.
func (c *call) receivedBefore(ctx context.Context, q target) []incoming {
	key, ok := c.attemptKey(q)
	if !ok {
		return nil
	}
	messages := c.retries.get(key)
	if messages == nil {
		return nil
	}
	m := &tierqv1.ExtendRequest{Queue: q.Name, LeaseMs: messages[0].GetLeaseMs(), Forward: true}
	m.EndNow = m.LeaseMs == 0
	for _, one := range messages {
		m.Receipts = append(m.Receipts, one.GetReceipt())
	}
	resp, err := ask(ctx, c.Services.Groups.Extend, m)
	over := func(r *tierqv1.SettleResult) bool { return r.GetCode() != 0 || r.GetAlready() }
	if err != nil || slices.ContainsFunc(resp.GetResults(), over) {
		return nil
	}
	return messages
}
