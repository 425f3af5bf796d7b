package client

import (
	"context"
	"sync"
	"time"
)

// Limits of ack batching: an ack leaves at once when none is in flight, else with the next ones, at the latest when so
// many are together or so much time has passed. So many is an eighth of what may be in flight, within these bounds: a small window must not wait for
// itself, and with a large one calls cost more than acks.
const (
	leastAckBatch = 32
	mostAckBatch  = 256
	maxAckDelay   = 20 * time.Millisecond
	// Finished messages whose ack is not answered are bounded by what may be in flight, within these bounds; beyond it handlers wait.
	leastUnacked = 1024
	mostUnacked  = 4096
	// With key order, a key's next message waits until the ack is committed. Quick handlers therefore gather their acks
	// until they have nothing left to do, or for gatherTime, so that one commit frees all their keys.
	gatherTime = time.Millisecond
)

// acker batches the acks of one lane. Several calls may be in flight, but only one with key batches.
type acker struct {
	n    *lane
	room chan struct{}

	mu        sync.Mutex
	waiting   []*job
	inFlight  int
	timed     bool
	gathering *time.Timer // nil: no ack waits for others
	closing   bool        // no handler runs any more
	calls     sync.WaitGroup
}

func newAcker(n *lane) *acker {
	return &acker{n: n, room: make(chan struct{}, min(max(n.l.o.MaxInFlight, leastUnacked), mostUnacked))}
}

// ackBatch is how many acks leave together at the latest.
func (n *lane) ackBatch() int {
	n.mu.Lock()
	defer n.mu.Unlock()
	return min(max(n.window/8, leastAckBatch), mostAckBatch)
}

// add takes over j, which is done. It waits while too many acks are unanswered.
func (a *acker) add(j *job) {
	a.room <- struct{}{}
	batch, serial := a.n.ackBatch(), a.n.l.usesKeyBatches()
	a.mu.Lock()
	defer a.mu.Unlock()
	a.waiting = append(a.waiting, j)
	if serial && j.ordered {
		a.n.continueBatch(j)
	}
	switch {
	case serial && a.inFlight > 0:
	case len(a.waiting) >= batch:
		a.flushLocked()
	case a.inFlight == 0:
		a.gatherLocked()
	case !a.timed:
		a.timed = true
		a.calls.Add(1)
		go a.flushLater()
	}
}

// gatherLocked sends the waiting acks while none is in flight: at once, unless others are about to come.
func (a *acker) gatherLocked() {
	switch l := a.n.l; {
	case a.gathering != nil:
	case l.ordered && !a.closing && len(a.waiting) > 0 && l.pace.quick(gatherTime/2):
		a.gathering = time.AfterFunc(gatherTime, a.endGathering)
	default:
		a.flushLocked()
	}
}

func (a *acker) endGathering() {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.gathering != nil {
		a.flushLocked()
	}
}

func (a *acker) flushLater() {
	defer a.calls.Done()
	<-a.n.l.c.opts.Clock.After(maxAckDelay)
	a.mu.Lock()
	defer a.mu.Unlock()
	a.timed = false
	a.flushLocked()
}

func (a *acker) flushLocked() {
	if a.gathering != nil {
		a.gathering.Stop()
		a.gathering = nil
	}
	n := min(len(a.waiting), maxReceipts)
	if n == 0 {
		return
	}
	js := a.waiting[:n:n]
	if a.waiting = a.waiting[n:]; len(a.waiting) == 0 {
		a.waiting = nil
	}
	a.inFlight++
	a.calls.Add(1)
	go a.send(js)
}

func (a *acker) send(js []*job) {
	defer a.calls.Done()
	l, taken, how := a.n.l, len(js), &settling{kind: "ack", patient: true, ack: howeverLate}
	if l.usesKeyBatches() {
		js, how.ack = l.dropFailedBatches(js), AckOptions{LiveLease: true}
	}
	if len(js) > 0 {
		ctx, cancel := context.WithTimeout(context.Background(), l.o.AckTimeout)
		defer cancel()
		rs, _ := a.n.settle(ctx, how, receiptsOf(js))
		if how.ack.LiveLease {
			a.n.ackFirstsLate(ctx, js, rs)
		}
		l.acked(js, rs)
	}
	for range taken {
		<-a.room
	}
	batch := a.n.ackBatch()
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.inFlight--; a.inFlight == 0 && len(a.waiting) >= batch {
		a.flushLocked()
	} else if a.inFlight == 0 {
		a.gatherLocked()
	}
}

// wait returns when every ack that was added has been answered.
func (a *acker) wait() {
	a.mu.Lock()
	a.closing = true
	a.mu.Unlock()
	a.endGathering()
	a.calls.Wait()
}
