package api

import (
	"sync"
	"time"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// forwardLinger is how long a forwarded stream collects patient acks, or room in its window, for one call to the home.
// A call between hosts costs as much CPU as some forty messages.
const forwardLinger = 2 * time.Millisecond

// lingerWindow is the smallest window of a stream that lingers. With a smaller window the consumer would run dry.
const lingerWindow = 192

// ackBatcher joins the patient acks of one forwarded stream. The zero value is ready, and safe for concurrent use.
type ackBatcher struct {
	mu   sync.Mutex
	open *ackBatch // takes further receipts; nil if there is none
}

type ackBatch struct {
	receipts []string

	done    chan struct{} // closed when results and err are set
	results []*tierqv1.SettleResult
	err     error
}

// ack returns the results of receipts, which number 1 to maxSettle. The first caller of a batch sends the whole batch.
func (a *ackBatcher) ack(receipts []string,
	send func([]string) ([]*tierqv1.SettleResult, error)) ([]*tierqv1.SettleResult, error) {
	b, at := a.join(receipts)
	if at == 0 {
		<-time.After(forwardLinger)
		a.seal(b)
		b.results, b.err = send(b.receipts)
		close(b.done)
	}
	if <-b.done; b.err != nil {
		return nil, b.err
	}
	return b.results[at : at+len(receipts)], nil
}

// join adds receipts to a batch, and returns their place in it.
func (a *ackBatcher) join(receipts []string) (b *ackBatch, at int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.open == nil || len(a.open.receipts)+len(receipts) > maxSettle {
		a.open = &ackBatch{done: make(chan struct{})}
	}
	b, at = a.open, len(a.open.receipts)
	b.receipts = append(b.receipts, receipts...)
	return b, at
}

func (a *ackBatcher) seal(b *ackBatch) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.open == b {
		a.open = nil
	}
}
