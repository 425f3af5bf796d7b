package api

import (
	"cmp"
	"context"
	"errors"
	"io"
	"maps"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	"github.com/tierq/tierq/internal/waitlock"
	"github.com/tierq/tierq/node/internal/admission"
	"github.com/tierq/tierq/node/internal/apierror"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// consumer is one Consume stream.
type consumer struct {
	s        streamService
	stream   *connect.BidiStream[tierqv1.ConsumeRequest, tierqv1.ConsumeResponse]
	receive  Receive
	forward  bool
	acks     ackBatcher // of a forwarded stream
	across   ackBatcher // the same, for acks across homes
	late     ackBatcher // the same, for late acks
	answers  answerWatch
	window   int
	windowB  int
	sendMu   waitlock.Mutex
	handlers int        // messages that the consumer works on at once; 0: it did not say
	finished bool       // the handler is about to return: nothing may be sent any more. Guarded by sendMu
	mu       sync.Mutex // guards the window too
	room     *sync.Cond
	held     map[string]*heldMessage // receipts that are out
	out      int                     // those of them that take room, with their bytes
	outB     int
	handed   uint64 // messages handed out since the stream began
	draining bool
	ended    bool
	broken   bool     // the consumer went away without a word
	unsent   []string // written by push, read when it has ended
	warned   bool     // belongs to push
	stopPush context.CancelFunc
}

// heldMessage takes room from its hand-out until its settle arrives, and is held until that is answered.
type heldMessage struct {
	order uint64 // of hand-out
	bytes int
	freed bool
}

func newConsumer(s streamService, stream *connect.BidiStream[tierqv1.ConsumeRequest, tierqv1.ConsumeResponse], m *tierqv1.ConsumeStart) (*consumer, error) {
	wait := uint32(pushWait.Milliseconds())
	r, err := receive(&tierqv1.ReceiveRequest{Queue: m.GetQueue(), Partition: m.Partition, Group: m.GetGroup(), Consumer: m.GetConsumer(), LeaseMs: m.LeaseMs, WaitMs: &wait})
	if err != nil {
		return nil, err
	}
	r.QueueID, r.OnePerKey = new(atomic.Uint64), m.GetOnePerKey()
	c := &consumer{s: s, stream: stream, receive: r, window: int(m.GetWindowMessages()), windowB: int(m.GetWindowBytes()), held: map[string]*heldMessage{},
		handlers: int(m.GetHandlers()), forward: s.forwards(m.GetForward())}
	c.room = sync.NewCond(&c.mu)
	if c.window == 0 {
		c.window = defaultWindowMessages
	}
	if c.windowB == 0 {
		c.windowB = defaultWindowBytes
	}
	if c.window > maxWindowMessages || c.windowB > maxWindowBytes {
		return nil, code.New(code.InvalidArgument, "window: %d messages and %d bytes, at most %d and %d are allowed", c.window, c.windowB, maxWindowMessages, maxWindowBytes)
	}
	return c, nil
}

func (c *consumer) run(ctx context.Context) error {
	defer c.finish()
	call := ctx
	var telling sync.WaitGroup
	defer telling.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	partitions, _ := c.s.backend.PartitionCount(ctx, c.receive.Queue)
	if err := c.send(&tierqv1.ConsumeResponse{Response: &tierqv1.ConsumeResponse_Started{
		Started: &tierqv1.ConsumeStarted{WindowMessages: uint32(c.window), WindowBytes: uint32(c.windowB), Windowed: true, Partitions: partitions},
	}}); err != nil {
		return err
	}
	telling.Go(func() { c.tellGrowth(ctx, partitions) })
	telling.Go(func() { keepAlive(ctx, c.sendIfIdle) })
	var pushing context.Context
	pushing, c.stopPush = context.WithCancel(ctx)
	defer c.stopPush()
	pushed := make(chan error, 1)
	go func() { pushed <- c.push(pushing) }()
	read := make(chan error, 1)
	go func() { read <- c.read(ctx) }()
	closed := false
	var err error
	select {
	case err = <-pushed: // the home changed, sending failed, or it drains
		if err == nil {
			c.release(ctx, c.unsent)
			c.unsent = nil
			select { // what is out may still be settled
			case err = <-read:
				closed = err == nil
				c.breaks(err)
			case <-ctx.Done():
				if dismissed(ctx) { // The door has interrupted the reader, which answers the settles in flight.
					err = <-read
					closed = err == nil
				}
			}
		}
	case err = <-read: // the consumer closed its side, or broke off
		closed = err == nil
		c.breaks(err)
		cancel()
		c.end()
		<-pushed
	}
	cancel()
	c.end()
	if closed {
		c.settleAll(ctx, Settle{Kind: SettleRelease, Receipts: slices.Collect(maps.Keys(c.held))})
	}
	c.release(ctx, c.unsent)
	if closed {
		c.leave(ctx)
	}
	c.breaks(call.Err())
	c.settleAll(ctx, Settle{Kind: SettleUnseen, Receipts: c.unseen()})
	return err
}

// tellGrowth tells the consumer, until ctx ends, when its queue has more partitions than it was told.
func (c *consumer) tellGrowth(ctx context.Context, told uint32) {
	for {
		looked := time.Now()
		n, changed := c.s.backend.PartitionCount(ctx, c.receive.Queue)
		if n > told {
			told = n
			// A failed send ends the stream at its reader.
			_ = c.send(&tierqv1.ConsumeResponse{Response: &tierqv1.ConsumeResponse_Partitions{Partitions: n}})
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return
		}
		select {
		case <-time.After(growthLook - time.Since(looked)):
		case <-ctx.Done():
			return
		}
	}
}

// growthLook is the least time between two looks of a stream at its queue. The growth or deletion of any queue ends the
// wait of every stream, and a large fleet has hundreds of those in a second.
const growthLook = 500 * time.Millisecond

func (c *consumer) end() {
	c.mu.Lock()
	c.ended = true
	c.mu.Unlock()
	c.room.Broadcast()
}

// push hands out while the window has room, until the stream drains or ends.
func (c *consumer) push(ctx context.Context) error {
	empty := emptyAnswer(c.stream.RequestHeader())
	ctx = admission.WithAnswer(ctx, c.receive.Queue)
	answer := admission.AnswerOf(ctx)
	defer answer.Release()
	for ; ; answer.Release() {
		wait := c.answers.nextWait(ctx, pushWait)
		if c.batches() {
			c.awaitHalfWindow()
		}
		n, b, ok := c.awaitRoom()
		if !ok || ctx.Err() != nil {
			return nil
		}
		r := c.receive
		if r.Wait = wait; wait == pushWait {
			r.Wait = onGrid(pushWait)
		}
		c.mu.Lock()
		r.Held = len(c.held)
		if c.handlers > 0 && !r.OnePerKey {
			r.MaxPerKey = uint32(max(1, c.window/c.handlers))
		}
		c.mu.Unlock()
		r.Max = min(n, pushBatch)
		r.MaxBytes = min(b, empty.payloadRoom(r.Max))
		call, cancel := context.WithTimeout(ctx, pushWait+longPollSlack)
		ds, err := c.next(call, r)
		cancel()
		if ctx.Err() != nil {
			for _, d := range ds {
				c.unsent = append(c.unsent, d.Receipt)
			}
			return nil
		}
		if err != nil && apierror.Of(err).IsUnreadable() { // older clients give up at INTERNAL
			passing := *apierror.Of(err)
			passing.Code = code.Unavailable
			return &passing
		}
		if err != nil && !pauses(err) {
			return err
		}
		if len(ds) == 0 {
			continue
		}
		c.answers.sent(time.Duration(ds[0].LeaseMs) * time.Millisecond)
		ds, surplus := c.hold(ds)
		c.release(ctx, surplus)
		for rest := ds; len(rest) > 0; {
			size, out := empty, &tierqv1.ConsumeMessages{}
			out.Messages, rest = fit(&size, rest)
			if err := c.send(&tierqv1.ConsumeResponse{Response: &tierqv1.ConsumeResponse_Messages{Messages: out}}); err != nil {
				c.breaks(err)
				return err
			}
		}
	}
}

// batches reports whether the stream is forwarded, and its consumer has enough work in hand to cover a short delay.
func (c *consumer) batches() bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.forward && c.window >= lingerWindow
}

// awaitHalfWindow waits up to forwardLinger for room that is worth a call to another host.
func (c *consumer) awaitHalfWindow() {
	c.mu.Lock()
	defer c.mu.Unlock()
	over := false
	defer time.AfterFunc(forwardLinger, func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		over = true
		c.room.Broadcast()
	}).Stop()
	for !over && c.window-c.out < min(c.window/2, pushBatch) {
		c.room.Wait()
	}
}

// next waits for messages.
func (c *consumer) next(ctx context.Context, r Receive) ([]*tierqv1.Message, error) {
	if c.forward {
		out, err := groupService(c.s).receiveForwarded(ctx, r)
		c.warn(out.GetWarning())
		return out.GetMessages(), err
	}
	var ds []Delivery
	err := withMemory(ctx, r, func(r Receive) (messages int, err error) {
		ds, _, err = c.s.backend.Receive(ctx, r)
		return len(ds), err
	})
	if err == nil && !c.warned {
		c.warn(c.s.warning(ctx, r))
	}
	return protoMessages(ds, r.Queue, r.Partition), err
}

// warn sends the first warning of a stream. Older clients take it for a sign of life.
func (c *consumer) warn(text string) {
	if text == "" || c.warned {
		return
	}
	c.warned = true
	warning := &tierqv1.ConsumeResponse_Messages{Messages: &tierqv1.ConsumeMessages{Warning: text}}
	_ = c.send(&tierqv1.ConsumeResponse{Response: warning}) // A failed send ends the stream at its reader.
}

// breaks notes that the consumer is gone, if there is an error.
func (c *consumer) breaks(err error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.broken = c.broken || err != nil
}

// unseen is what no handler of a consumer that broke off can have had: it works on messages in their order, so that is all but the
// first few of what it has not settled.
func (c *consumer) unseen() []string {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.broken || c.handlers == 0 {
		return nil
	}
	var out []string
	for r, h := range c.held {
		if !h.freed {
			out = append(out, r)
		}
	}
	slices.SortFunc(out, func(a, b string) int { return cmp.Compare(c.held[a].order, c.held[b].order) })
	return out[min(c.handlers, len(out)):]
}

// pauses says whether a refusal is one that the next long poll may find over: the group is paused, or its consumers hold as much as
// they may, or its answers have no room. These come at the end of the wait.
func pauses(err error) bool {
	return code.Is(apierror.Of(err), code.ConsumerLimit, code.GroupPaused) || admission.IsNoRoom(err)
}

// awaitRoom waits until the window has room for a message; false when the stream ends or drains.
func (c *consumer) awaitRoom() (messages, bytes int, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for !c.ended && !c.draining && (c.out >= c.window || c.outB >= c.windowB) {
		c.room.Wait()
	}
	return c.window - c.out, c.windowB - c.outB, !c.ended && !c.draining
}

// hold takes deliveries into the window. What has no room any more, because it was made smaller, is not sent but given back.
func (c *consumer) hold(ds []*tierqv1.Message) (held []*tierqv1.Message, surplus []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	room := min(max(c.window-c.out, 0), len(ds))
	for _, d := range ds[:room] {
		size := len(d.Body) + len(d.Key)
		c.handed++
		c.held[d.Receipt] = &heldMessage{order: c.handed, bytes: size}
		c.out++
		c.outB += size
	}
	for _, d := range ds[room:] {
		surplus = append(surplus, d.Receipt)
	}
	return ds[:room], surplus
}

// free gives the window back what the consumer is done with. What becomes of it need not be known for that: an ack takes a
// commit, which the next messages do not wait for.
func (c *consumer) free(receipts []string) {
	c.mu.Lock()
	for _, r := range receipts {
		if h := c.held[r]; h != nil && !h.freed {
			h.freed = true
			c.out--
			c.outB -= h.bytes
		}
	}
	c.mu.Unlock()
	c.room.Broadcast()
}

// settled forgets what is no longer out.
func (c *consumer) settled(receipts []string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, r := range receipts {
		delete(c.held, r)
	}
}

// resize replaces the window.
func (c *consumer) resize(w *tierqv1.ConsumeWindow) error {
	messages, bytes := int(w.GetMessages()), int(w.GetBytes())
	if messages > maxWindowMessages || bytes > maxWindowBytes {
		return code.New(code.InvalidArgument, "window: %d messages and %d bytes, at most %d and %d are allowed", messages, bytes, maxWindowMessages, maxWindowBytes)
	}
	c.mu.Lock()
	c.window = messages
	if bytes > 0 {
		c.windowB = bytes
	}
	handed := c.handed
	c.mu.Unlock()
	c.room.Broadcast()
	if w.GetId() != 0 {
		// A failed send ends the stream at its reader.
		_ = c.send(&tierqv1.ConsumeResponse{Response: &tierqv1.ConsumeResponse_Windowed{Windowed: &tierqv1.ConsumeWindowed{Id: w.GetId(), Handed: handed}}})
	}
	return nil
}

// send sends one response, unless the stream is finished: a settle may be answered later than that.
func (c *consumer) send(m *tierqv1.ConsumeResponse) error {
	c.sendMu.Lock()
	defer c.sendMu.Unlock()
	return c.sendLocked(m)
}

// sendIfIdle drops a message while another one is being sent.
func (c *consumer) sendIfIdle(m *tierqv1.ConsumeResponse) error {
	if !c.sendMu.TryLock() {
		return nil
	}
	defer c.sendMu.Unlock()
	return c.sendLocked(m)
}

func (c *consumer) sendLocked(m *tierqv1.ConsumeResponse) error {
	if c.finished {
		return io.ErrClosedPipe
	}
	return c.stream.Send(m)
}

func (c *consumer) finish() {
	c.sendMu.Lock()
	defer c.sendMu.Unlock()
	c.finished = true
}

// read takes settles until the consumer closes its side; those in flight are answered before it returns.
func (c *consumer) read(ctx context.Context) error {
	settling, stop := withGrace(ctx)
	defer stop()
	slots := make(chan struct{}, settlePipeline)
	var wg sync.WaitGroup
	defer wg.Wait()
	for {
		in, err := readStreamed[tierqv1.ConsumeRequest](ctx, c.s.Server)
		if errors.Is(err, io.EOF) {
			return nil
		}
		if err != nil {
			return err
		}
		c.answers.heard()
		req := in.msg
		if req.GetSettle() == nil {
			in.hold.Release()
		}
		switch {
		case in.refusal != nil && req.GetSettle() == nil: // No answer could name the request.
			return c.s.endStream(in.refusal)
		case req.GetDrain():
			c.mu.Lock()
			c.draining = true
			c.mu.Unlock()
			c.room.Broadcast()
			c.stopPush() // what the long poll brings from now on is given back
		case req.GetWindow() != nil:
			if err := c.resize(req.GetWindow()); err != nil {
				return err
			}
		case req.GetSettle() != nil:
			if req.GetSettle().GetKind() != "extend" {
				c.free(req.GetSettle().GetReceipts())
			}
			hurry := len(slots) >= settlePipeline/2 // the next ones, windows and extends among them, must not wait for patient ones
			slots <- struct{}{}
			wg.Add(1)
			go func() {
				defer func() { <-slots; wg.Done() }()
				growStack()
				c.settle(settling, in, hurry)
			}()
		default:
			return code.New(code.InvalidArgument, "request: a stream is started once; then send settle, window or drain")
		}
	}
}

var settleKinds = map[string]SettleKind{"ack": SettleAck, "nack": SettleNack, "release": SettleRelease, "reject": SettleReject, "extend": SettleExtend}

// refuseSettle refuses each receipt of a settle. A settle with too many receipts has none here, and gets one result.
// Only the first result explains a fault of the request.
func refuseSettle(e *code.Error, receipts int) []*tierqv1.SettleResult {
	if e.Code == code.BatchTooLarge {
		receipts = 1
	}
	results := make([]*tierqv1.SettleResult, receipts)
	for i := range results {
		if results[i] = apierror.SettleResult(e); i > 0 && e.Code == code.InvalidArgument {
			results[i].Text, results[i].Class = "", ""
		}
	}
	return results
}

func (c *consumer) settle(ctx context.Context, in streamed[*tierqv1.ConsumeRequest], hurry bool) {
	defer in.hold.Release()
	m, err := in.msg.GetSettle(), in.refusal
	out := &tierqv1.ConsumeSettled{Id: m.GetId()}
	if err == nil {
		out.Results, err = c.settleResults(ctx, m, hurry)
	}
	if err != nil {
		out.Results = refuseSettle(apierror.Of(err), len(m.GetReceipts()))
	}
	if m.GetKind() != "extend" {
		c.settled(m.GetReceipts())
	}
	m.Reset() // The send may last, and the request is not charged meanwhile.
	in.hold.Served()
	// A failed send ends the stream at its reader.
	_ = c.send(&tierqv1.ConsumeResponse{Response: &tierqv1.ConsumeResponse_Settled{Settled: out}})
}

func (c *consumer) settleResults(ctx context.Context, m *tierqv1.ConsumeSettle, hurry bool) ([]*tierqv1.SettleResult, error) {
	kind, ok := settleKinds[m.GetKind()]
	if !ok {
		return nil, code.New(code.InvalidArgument, "settle.kind: use ack, nack, release, reject or extend")
	}
	r := Settle{
		Kind: kind, Queue: c.receive.Queue, Partition: c.receive.Partition, Group: c.receive.Group,
		Receipts: m.GetReceipts(), Reason: m.GetReason(), Patient: m.GetPatient() && !hurry,
		Detail: m.GetDetail(), Worker: m.GetWorker(), Late: m.GetLate(),
	}
	r.Forward, r.AcrossHomes, r.LiveLease = c.forward, m.GetAcrossHomes(), m.GetLiveLease()
	if m.DelayMs != nil {
		r.Delay = settleDelay(m.GetDelayMs())
	}
	if kind == SettleExtend {
		if err := r.readExtend("settle.lease_ms", m.GetLeaseMs(), m.GetEndNow()); err != nil {
			return nil, err
		}
	}
	if kind == SettleRelease {
		if err := r.readRelease(m); err != nil {
			return nil, err
		}
	} else if m.GetHold() != "" {
		return nil, code.New(code.InvalidArgument, "settle.hold: only a release holds: use the kind release")
	}
	ctx, cancel := context.WithTimeout(ctx, defaultDeadline)
	defer cancel()
	send := func(receipts []string) ([]*tierqv1.SettleResult, error) {
		r.Receipts = receipts
		resp, err := groupService{c.s.Server}.settle(ctx, r)
		if err != nil {
			return nil, err
		}
		return resp.Msg.GetResults(), nil
	}
	valid := len(r.Receipts) > 0 && len(r.Receipts) <= maxSettle // so that the batch is not refused
	switch {
	case kind != SettleAck || !r.Patient || r.LiveLease || !valid || !c.batches():
		return send(r.Receipts)
	case r.Late: // A batch is sent with the options of its first ack.
		return c.late.ack(r.Receipts, send)
	case r.AcrossHomes:
		return c.across.ack(r.Receipts, send)
	}
	return c.acks.ack(r.Receipts, send)
}

// release gives back what never left, without counting. After a clean close the same goes for what the consumer did not
// settle. A consumer that broke off may have seen its messages: their leases run out, and those count that a handler
// may have had.
func (c *consumer) release(ctx context.Context, receipts []string) {
	c.settleAll(ctx, Settle{Kind: SettleRelease, Receipts: receipts, Unsent: true})
}

// settleAll settles without the consumer. A stream that names no partition and is not forwarded has messages of the
// first one, also if the queue has grown since.
func (c *consumer) settleAll(ctx context.Context, r Settle) {
	r.Queue, r.Partition, r.Group, r.Forward = c.receive.Queue, c.receive.Partition, c.receive.Group, c.forward
	if !c.forward {
		r.Partition = cmp.Or(r.Partition, new(uint32))
	}
	groupService(c.s).settleUnasked(ctx, r)
}
