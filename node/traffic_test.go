package node

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/ctxtime"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/home"
)

// trafficPause paces the load, because a fake second costs the CPU of all that happens in it.
const trafficPause = 25 * time.Millisecond

// traffic publishes to a fault fleet and consumes from it, at any host that takes it, and keeps the account.
type traffic struct {
	f     *faultFleet
	group string
	// keep, if not nil, says whether a delivery is to be kept unacked.
	keep func() bool

	stop    chan struct{}
	stopped sync.WaitGroup

	mu        sync.Mutex
	acked     map[string]queue.Address // published and acknowledged, by body
	delivered map[string]int
	finished  map[string]time.Time // when the ack was answered, by body
	hands     []hand
	faults    []string
	refused   map[code.Code]int
	took      time.Duration // the longest refusal with ReadOnlyDegraded
}

// hand is one hand-out of messages.
type hand struct {
	host       uint64
	epoch      queue.Epoch
	begun, end time.Time
}

// startTraffic publishes and consumes until end is called.
func startTraffic(f *faultFleet, group string) *traffic {
	w := &traffic{
		f: f, group: group, stop: make(chan struct{}), acked: map[string]queue.Address{}, delivered: map[string]int{}, finished: map[string]time.Time{},
		refused: map[code.Code]int{},
	}
	for i := range uint64(2) {
		w.stopped.Go(func() { w.publish(i + 1) })
	}
	for i := range f.full() {
		w.stopped.Go(func() { w.consume(i) })
	}
	return w
}

func (w *traffic) over() bool {
	select {
	case <-w.stop:
		return true
	case <-w.f.ctx.Done():
		return true
	default:
		return false
	}
}

// publish sends one message after the other, each until it is acknowledged.
func (w *traffic) publish(producer uint64) {
	for seq := queue.Seq(1); !w.over(); seq++ {
		body := fmt.Sprintf("%d/%d", producer, seq)
		p := api.Publish{Queue: "q", Publish: queue.Publish{
			Producer: queue.Producer{Kind: queue.ProducerClient, ID: producer}, Low: seq, Messages: []queue.Message{{Seq: seq, Body: []byte(body)}},
		}}
		for first := queue.Address(0); ; {
			at, err := w.publishOnce(p)
			if err == nil && first != 0 && at != first {
				w.fault("message %s has addresses %d and %d", body, first, at)
			}
			if err == nil {
				w.mu.Lock()
				w.acked[body] = at
				w.mu.Unlock()
				break
			}
			if w.over() {
				return
			}
		}
		ctxtime.Sleep(w.f.ctx, trafficPause)
	}
}

// publishOnce tries every full host once.
func (w *traffic) publishOnce(p api.Publish) (at queue.Address, err error) {
	for _, n := range w.f.full() {
		ctx, cancel := context.WithTimeout(w.f.ctx, 2*time.Second)
		began := time.Now()
		var reply api.PublishReply
		reply, err = n.Publish(ctx, p)
		took := time.Since(began)
		cancel()
		if err == nil {
			return reply.Result.Messages[0].Address, nil
		}
		var e *code.Error
		if errors.As(err, &e) {
			w.mu.Lock()
			w.refused[e.Code]++
			if e.Code == code.ReadOnlyDegraded {
				w.took = max(w.took, took)
			}
			w.mu.Unlock()
		}
	}
	ctxtime.Sleep(w.f.ctx, trafficPause)
	return 0, err
}

// consume receives at one host and acks there.
func (w *traffic) consume(i int) {
	for !w.over() {
		w.f.mu.Lock()
		n := w.f.nodes[i]
		w.f.mu.Unlock()
		if n == nil || !w.receive(n) {
			ctxtime.Sleep(w.f.ctx, trafficPause)
		}
	}
}

func (w *traffic) receive(n *Node) (some bool) {
	ctx, cancel := context.WithTimeout(w.f.ctx, 3*time.Second)
	defer cancel()
	begun := time.Now()
	ds, _, err := n.Receive(ctx, api.Receive{Queue: "q", Group: w.group, Max: 16, MaxBytes: 1 << 20, Wait: 100 * time.Millisecond})
	if err != nil || len(ds) == 0 {
		return false
	}
	key := n.member.View().MACKey()
	rc, err := home.NewReceipts(key[:]).Decode(ds[0].Receipt)
	if err != nil {
		w.fault("a receipt of host %d: %v", n.id, err)
	}
	w.noteHand(ds, hand{n.id, rc.Lease.Epoch, begun, time.Now()})
	if w.keep == nil || !w.keep() {
		w.ack(n, ds)
	}
	return true
}

// noteHand notes one hand-out.
func (w *traffic) noteHand(ds []api.Delivery, h hand) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.hands = append(w.hands, h)
	for _, d := range ds {
		body := string(d.Message.Body)
		w.delivered[body]++
		if at, ok := w.finished[body]; ok && at.Before(h.begun) {
			w.faults = append(w.faults, fmt.Sprintf("host %d delivered %s again after its ack was answered", h.host, body))
		}
	}
}

func (w *traffic) ack(n *Node, ds []api.Delivery) {
	ctx, cancel := context.WithTimeout(w.f.ctx, 3*time.Second)
	defer cancel()
	s := api.Settle{Kind: api.SettleAck, Queue: "q", Group: w.group}
	for _, d := range ds {
		s.Receipts = append(s.Receipts, d.Receipt)
	}
	res, err := n.Settle(ctx, s)
	if err != nil {
		return
	}
	w.mu.Lock()
	defer w.mu.Unlock()
	for i, r := range res {
		if r.Err == nil {
			w.finished[string(ds[i].Message.Body)] = time.Now()
		}
	}
}

func (w *traffic) fault(format string, args ...any) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.faults = append(w.faults, fmt.Sprintf(format, args...))
}

// published and handed count so far.
func (w *traffic) published() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.acked)
}

func (w *traffic) handed() int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return len(w.hands)
}

func (w *traffic) refusals(c code.Code) int {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.refused[c]
}

// goesOn waits until more has been published and handed out.
func (w *traffic) goesOn() {
	w.f.Helper()
	p, h := w.published(), w.handed()
	w.f.eventually("publishes and deliveries go on", func() bool { return w.published() > p+5 && w.handed() > h+2 })
}

// end stops, waits until everything has been acked by a consumer, and closes the account.
func (w *traffic) end() {
	w.f.Helper()
	close(w.stop)
	w.stopped.Wait()
	w.stop = make(chan struct{})
	w.keep = nil
	var consumers sync.WaitGroup
	for i := range w.f.full() {
		consumers.Go(func() { w.consume(i) })
	}
	w.f.eventually("every host has nothing left to deliver", func() bool {
		for _, n := range w.f.full() {
			if w.left(n) {
				return false
			}
		}
		return true
	})
	close(w.stop)
	consumers.Wait()
	w.check()
}

// left says whether a host's replica has something to deliver, or is not there.
func (w *traffic) left(n *Node) bool {
	d, err := n.member.Partition(w.f.shard)
	if err != nil {
		return true
	}
	g, ok := d.State().GroupByName(w.group)
	c := g.Counters
	return !ok || c.Unfinished > 0 || c.Acked < uint64(w.published())
}

// check says what the account shows: G1, G2, G4 and G5.
func (w *traffic) check() {
	w.f.Helper()
	w.mu.Lock()
	defer w.mu.Unlock()
	require.Empty(w.f, w.faults)
	bodies, duplicates := map[queue.Address]string{}, 0
	for body, at := range w.acked {
		require.Empty(w.f, bodies[at], "%s has the address of another message", body)
		bodies[at] = body
		require.Positive(w.f, w.delivered[body], "%s was acknowledged and never delivered", body)
	}
	for _, n := range w.delivered {
		duplicates += n - 1
	}
	homes := map[queue.Epoch]uint64{}
	for _, h := range w.hands {
		if at, ok := homes[h.epoch]; ok {
			require.Equal(w.f, at, h.host, "two hosts delivered under epoch %d", h.epoch)
		}
		homes[h.epoch] = h.host
	}
	w.checkOrder()
	d, err := w.f.full()[0].member.Partition(w.f.shard)
	require.NoError(w.f, err)
	g, _ := d.State().GroupByName(w.group)
	require.Equal(w.f, g.Counters.Assigned, g.Counters.Acked, "%+v", g.Counters)
	w.f.Logf("account: acknowledged %d, delivered %d (%d again), lost 0, epochs %v, refused %v", len(w.acked), len(w.delivered), duplicates, homes, w.refused)
}

// checkOrder: once something was handed out under an epoch, nothing is under an older one, in calls that begin later.
func (w *traffic) checkOrder() {
	ended := map[queue.Epoch]time.Time{} // the end of an epoch's first hand-out
	for _, h := range w.hands {
		if at, ok := ended[h.epoch]; !ok || h.end.Before(at) {
			ended[h.epoch] = h.end
		}
	}
	epochs := slices.Sorted(maps.Keys(ended))
	for _, h := range w.hands {
		for _, e := range epochs {
			if e > h.epoch && h.begun.After(ended[e]) {
				w.f.Errorf("host %d delivered under epoch %d in a call that began %v after a delivery under epoch %d", h.host, h.epoch, h.begun.Sub(ended[e]), e)
			}
		}
	}
}
