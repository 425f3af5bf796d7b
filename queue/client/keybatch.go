package client

import (
	"context"
	"sync"
	"sync/atomic"

	"github.com/tierq/tierq/queue/code"
)

// keyBatch is the messages of a key that have run one after the other, without waiting for their acks.
//
// The acked messages of a key must be its first ones, or a message could come again without those after it. So a lane
// has one call of acks in flight, nothing of a batch is acked after one of its acks has failed, and the home honours
// only live leases, which began and end together.
type keyBatch struct {
	unanswered sync.WaitGroup // the acks of the messages that have passed the key's turn on
	failed     atomic.Bool    // one of those acks has failed
}

// hasFailed is false for a message that is in no batch.
func (b *keyBatch) hasFailed() bool { return b != nil && b.failed.Load() }

// confirmed waits for the acks of the batch so far, and reports whether all have succeeded.
func (b *keyBatch) confirmed() bool {
	if b != nil {
		b.unanswered.Wait()
	}
	return !b.hasFailed()
}

// answered takes the outcome of one ack.
func (b *keyBatch) answered(acked bool) {
	if !acked {
		b.failed.Store(true)
	}
	b.unanswered.Done()
}

// usesKeyBatches says whether a key's next message may run before the ack of the last one is answered.
func (l *consumer) usesKeyBatches() bool { return l.ordered && l.o.KeyBatches }

// continueBatch lets the next message of j's key run, if it has come. j is done, and its ack has not left.
func (n *lane) continueBatch(j *job) {
	n.mu.Lock() // A response that is being taken may have that message.
	defer n.mu.Unlock()
	n.l.backlog.passEarly(j, n.l.c.opts.Clock.Now())
}

// ackFirstsLate repeats as late acks those of js whose leases were over, and updates their results rs. It takes only
// the first such message of each key. The home may have delivered that message again, which must not then run after its
// followers are finished. The rest of the batch therefore comes again.
func (n *lane) ackFirstsLate(ctx context.Context, js []*job, rs []Settled) {
	var firsts []int
	var receipts []string
	failed := map[orderKey]bool{}
	for i, r := range rs {
		if r.Err == nil || failed[js[i].key] {
			continue
		}
		if failed[js[i].key] = js[i].ordered; code.Is(r.Err, code.UnknownDelivery, code.StaleOwner) {
			firsts, receipts = append(firsts, i), append(receipts, r.Receipt)
		}
	}
	if len(firsts) == 0 {
		return
	}
	again, _ := n.settle(ctx, &settling{kind: "ack", ack: howeverLate}, receipts)
	for k, r := range again {
		if i := firsts[k]; r.Err == nil {
			rs[i], js[i].ackedLate = r, true
		}
	}
}

// dropFailedBatches releases the finished messages that follow a failed ack, and returns the others.
func (l *consumer) dropFailedBatches(js []*job) (rest []*job) {
	var dropped []*job
	for _, j := range js {
		if j.batch.hasFailed() {
			dropped = append(dropped, j)
		} else {
			rest = append(rest, j)
		}
	}
	if len(dropped) > 0 {
		l.acked(dropped, nil)
		var calls sync.WaitGroup
		l.release(dropped, &calls)
		calls.Wait()
	}
	return rest
}
