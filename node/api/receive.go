package api

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	"github.com/tierq/tierq/node/internal/admission"
	"github.com/tierq/tierq/node/internal/apierror"
	"github.com/tierq/tierq/node/internal/route"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// Receive sends the home's address back to a client that has come to another host, unless the call is to be forwarded.
func (s groupService) Receive(ctx context.Context, req *connect.Request[tierqv1.ReceiveRequest]) (*connect.Response[tierqv1.ReceiveResponse], error) {
	r, err := receive(req.Msg)
	if err != nil {
		return nil, err
	}
	ctx = admission.WithAnswer(ctx, r.Queue)
	size := emptyAnswer(req.Header())
	r.MaxBytes = min(r.MaxBytes, size.payloadRoom(r.Max))
	if !s.forwards(req.Msg.GetForward()) {
		return route.Answer(s.receiveHere(ctx, r, size))
	}
	out, err := s.receiveForwarded(ctx, r)
	if err != nil {
		return nil, err
	}
	taken, rest := fit(&size, out.Messages)
	s.giveBack(ctx, r.Queue, r.Group, rest)
	out.Messages = taken
	return connect.NewResponse(out), nil
}

// receiveHere receives from the partitions whose home is this host.
func (s groupService) receiveHere(ctx context.Context, r Receive, size answerSize) (*tierqv1.ReceiveResponse, error) {
	var out *tierqv1.ReceiveResponse
	err := withMemory(ctx, r, func(r Receive) (messages int, err error) {
		out, err = s.tryHere(ctx, r, size)
		return len(out.GetMessages()), err
	})
	if err != nil {
		return nil, err
	}
	return out, nil
}

// withMemory runs a receive once its queue's unread answers leave room, and again if a message was ready that did not
// fit.
func withMemory(ctx context.Context, r Receive, receive func(Receive) (messages int, err error)) error {
	answer := admission.AnswerOf(ctx)
	end := time.Now().Add(r.Wait)
	for waits := answer.IsShort(); ; waits = true {
		if waits {
			if err := answer.Await(ctx, end); err != nil {
				return err
			}
			r.Wait = max(time.Until(end), 0)
		}
		if messages, err := receive(r); messages > 0 || !answer.Lacks() {
			return err
		}
	}
}

func (s groupService) tryHere(ctx context.Context, r Receive, size answerSize) (*tierqv1.ReceiveResponse, error) {
	ds, epoch, err := s.backend.Receive(ctx, r)
	if n := placeOf(err).Partitions; n > 0 {
		out, err := s.receiveAny(ctx, r, uint32(n), size)
		if err == nil {
			out.Warning = s.warning(ctx, r)
		}
		return out, err
	}
	if err != nil {
		return nil, err
	}
	n, _ := s.backend.PartitionCount(ctx, r.Queue)
	messages, rest := fit(&size, protoMessages(ds, r.Queue, r.Partition))
	s.giveBack(ctx, r.Queue, r.Group, rest)
	return &tierqv1.ReceiveResponse{
		Epoch: uint64(epoch), Messages: messages, Partitions: n, Warning: s.warning(ctx, r),
		MaxAttempts: maxAttemptsOf(ds),
	}, nil
}

// maxAttemptsOf returns the limit of the group that has made the deliveries, or 0 without any.
func maxAttemptsOf(ds []Delivery) uint32 {
	if len(ds) == 0 {
		return 0
	}
	return ds[0].MaxAttempts
}

func receive(m *tierqv1.ReceiveRequest) (Receive, error) {
	r := Receive{
		Queue: m.GetQueue(), Partition: m.Partition, Group: groupName(m.GetGroup()), Max: int(m.GetMaxMessages()), MaxBytes: int(m.GetMaxBytes()),
		Wait: defaultWait, Consumer: m.GetConsumer(), MinIndex: queue.Index(m.GetMinIndex()),
		KeepTurn: m.GetKeepTurn(), OnePerKey: m.GetOnePerKey(), MaxPerKey: m.GetMaxPerKey(),
		CountExpiry: m.GetCountExpiry(),
	}
	if r.Max == 0 {
		r.Max = 1
	}
	if r.Max > maxReceive {
		return r, code.New(code.InvalidArgument, "max_messages: %d, at most %d are allowed", r.Max, maxReceive)
	}
	if r.MaxBytes == 0 {
		r.MaxBytes = maxReceiveBytes
	}
	r.MaxBytes = min(r.MaxBytes, maxReceiveBytes)
	if m.WaitMs != nil {
		r.Wait = time.Duration(m.GetWaitMs()) * time.Millisecond
	}
	if r.Wait > maxWait {
		return r, code.New(code.InvalidArgument, "wait_ms: %d, at most %d are allowed", m.GetWaitMs(), maxWait.Milliseconds())
	}
	if len(r.Consumer) > queue.MaxNameBytes {
		return r, code.New(code.InvalidArgument, "consumer: %d bytes, at most %d are allowed", len(r.Consumer), queue.MaxNameBytes)
	}
	if m.LeaseMs != nil {
		if err := withinLease("lease_ms", m.GetLeaseMs()); err != nil {
			return r, err
		}
		lease := time.Duration(m.GetLeaseMs()) * time.Millisecond
		r.Lease = &lease
	}
	return r, nil
}

// withinLease refuses a lease that is too long.
func withinLease(field string, ms uint64) error {
	if limit := uint64(maxLease.Milliseconds()); ms > limit {
		return code.New(code.InvalidArgument, "%s: %d, at most %d (12 h) are allowed", field, ms, limit)
	}
	return nil
}

func protoMessage(d Delivery, queueName string, partition Partition) *tierqv1.Message {
	m := &tierqv1.Message{
		Address: uint64(d.Message.Address), Receipt: d.Receipt, Body: d.Message.Body, Headers: protoHeaders(d.Message.Headers), Key: d.Message.Key,
		Attempt: d.Attempt, PublishedUnixMs: uint64(d.Message.Stamp), LeaseMs: uint64(d.Lease.Milliseconds()), Seq: uint64(d.Message.Seq),
		FirstDeliveredUnixMs: uint64(d.FirstDelivered), Round: d.Round, LastFailure: d.Reason,
		Priority: uint32(d.Message.Priority), MaxInFlightPerKey: d.MaxInFlightPerKey,
		IdempotencyKey: queue.IDIn(queueName, d.Message.Origin),
	}
	if d.Message.Producer.Kind == queue.ProducerClient {
		m.ProducerId = d.Message.Producer.ID
	}
	if partition != nil {
		m.Partition = *partition
	}
	return m
}

func protoHeaders(in []queue.Header) []*tierqv1.Header {
	if len(in) == 0 {
		return nil
	}
	out := make([]*tierqv1.Header, len(in))
	for i, h := range in {
		out[i] = &tierqv1.Header{Name: h.Name, Value: h.Value}
	}
	return out
}

// receiveAny serves a receive that names no partition from those whose home is this host: what is ready at once, else what
// comes first.
func (s groupService) receiveAny(ctx context.Context, r Receive, n uint32,
	size answerSize) (*tierqv1.ReceiveResponse, error) {
	if r.MinIndex != 0 {
		return nil, code.New(code.InvalidArgument,
			"partition: min_index applies to one partition, and queue %q has %d: name it", r.Queue, n)
	}
	r.QueueID = cmp.Or(r.QueueID, new(atomic.Uint64))
	a := &anyReceive{s: s, r: r, size: size, out: &tierqv1.ReceiveResponse{Partitions: n}}
	a.lookAround(ctx, s.turn(ctx, r.Queue, int(n)), n)
	switch {
	case admission.AnswerOf(ctx).Lacks():
		return a.out, nil
	case len(a.out.Messages) == 0 && a.overQuota != nil:
		return nil, a.overQuota
	case len(a.out.Messages) == 0 && a.unreadable != nil && r.Wait == 0:
		return nil, a.unreadable
	case len(a.out.Messages) > 0 || r.Wait == 0 && len(a.here) > 0:
	case len(a.here) == 0:
		return nil, a.failed
	default:
		if err := a.wait(ctx); err != nil {
			return nil, err
		}
	}
	if err := a.heldUpEverywhere(); err != nil && len(a.out.Elsewhere) == 0 {
		return nil, err
	} else if err != nil {
		a.out.HeldUp = apierror.DetailOf(err)
	}
	slices.SortFunc(a.out.Elsewhere, func(x, y *tierqv1.PartitionHome) int { return cmp.Compare(x.Partition, y.Partition) })
	return a.out, nil
}

// anyReceive is one receive over the partitions that are served here.
type anyReceive struct {
	s groupService
	r Receive

	mu     sync.Mutex
	here   []uint32
	out    *tierqv1.ReceiveResponse
	size   answerSize
	bytes  int  // the payload of out
	full   bool // a message did not fit, so no further partition is asked
	failed error

	overQuota  error // a partition's refusal for the quota of leases
	unreadable error // the refusal of a partition that may hold messages, and cannot read them

	heldUp []error // of the partitions that are paused or at a limit, one each
}

// notesHeldUp remembers err if the partition is paused or at a limit of the group.
func (a *anyReceive) notesHeldUp(err error) {
	if code.Is(err, code.GroupPaused, code.ConsumerLimit) && code.Of(err).RetryAfterMs == 0 {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.heldUp = append(a.heldUp, err)
	}
}

// heldUpEverywhere returns the refusal that a queue of one partition would give, if no partition here could hand out.
func (a *anyReceive) heldUpEverywhere() error {
	if len(a.out.Messages) > 0 || len(a.heldUp) == 0 || len(a.heldUp) < len(a.here) {
		return nil
	}
	return a.heldUp[0]
}

// notesQuota reports whether err is a refusal for the quota of leases, and remembers it if so.
func (a *anyReceive) notesQuota(err error) bool {
	if !code.Is(err, code.ConsumerLimit) || code.Of(err).RetryAfterMs == 0 {
		return false
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.overQuota = err
	return true
}

// notesUnreadable remembers err if the partition cannot read its messages.
func (a *anyReceive) notesUnreadable(err error) {
	if code.Of(err).IsUnreadable() {
		a.mu.Lock()
		defer a.mu.Unlock()
		a.unreadable = err
	}
}

func (a *anyReceive) of(p uint32) Receive {
	one := a.r
	one.Partition = &p
	return one
}

// lookAround looks at n partitions, from one on, until there is enough. One after the other, as each wants what the others have
// left; but those that answer late are waited for side by side, and not at all once there is something.
func (a *anyReceive) lookAround(ctx context.Context, first, n uint32) {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	var looks sync.WaitGroup
	var allBegun atomic.Bool
	for i := uint32(0); i < n && a.got() < a.r.Max && !admission.AnswerOf(ctx).Lacks(); i++ {
		done := make(chan struct{})
		looks.Go(func() {
			defer close(done)
			if a.look(ctx, (first+i)%n); allBegun.Load() && a.got() > 0 {
				stop()
			}
		})
		select {
		case <-done:
		case <-time.After(route.LookPatience):
		}
	}
	if allBegun.Store(true); a.got() > 0 {
		stop()
	}
	looks.Wait()
}

// got counts the messages that there are.
func (a *anyReceive) got() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return len(a.out.Messages)
}

// look takes what one partition has ready, as far as there is room.
func (a *anyReceive) look(ctx context.Context, p uint32) {
	r := a.of(p)
	r.Wait = 0
	r.Max, r.MaxBytes = a.room()
	if r.Max <= 0 || r.MaxBytes <= 0 {
		return
	}
	ds, epoch, err := a.s.backend.Receive(ctx, r)
	a.notesHeldUp(err)
	if a.notesUnreadable(err); a.notesQuota(err) || a.told(p, err) {
		return
	}
	a.s.giveBack(ctx, a.r.Queue, a.r.Group, a.take(p, ds, uint64(epoch)))
}

// room is what may still be taken.
func (a *anyReceive) room() (messages, bytes int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.full {
		return 0, 0
	}
	return a.r.Max - len(a.out.Messages), a.r.MaxBytes - a.bytes
}

// told notes a partition that is served elsewhere.
func (a *anyReceive) told(p uint32, err error) bool {
	e := code.Of(err)
	if e == nil {
		return false
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	if a.failed == nil || e.Code == code.InvalidArgument { // No other host would take such a request.
		a.failed = err
	}
	switch e.Code {
	case code.NotOwner, code.NotReplica, code.Divergent, code.NoLeader, code.UnknownGroup, code.InvalidArgument:
		a.out.Elsewhere = append(a.out.Elsewhere, &tierqv1.PartitionHome{Partition: p, Host: e.HomeHost, Api: e.HomeAPI, Epoch: e.Epoch})
		return true
	}
	return false // paused, at a limit, without a quorum: it may get better within the wait
}

// take takes what a partition that is served here has handed out, and returns what there is no room for.
func (a *anyReceive) take(p uint32, ds []Delivery, epoch uint64) (rest []*tierqv1.Message) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.here = append(a.here, p)
	if len(ds) > 0 || a.out.Epoch == 0 {
		a.out.Epoch = epoch
	}
	a.out.MaxAttempts = cmp.Or(a.out.MaxAttempts, maxAttemptsOf(ds))
	return a.addLocked(protoMessages(ds, a.r.Queue, &p))
}

// addLocked adds messages to the answer and returns those that do not fit. A home hands out its first message whatever
// its size, but only the first of the whole answer may exceed the bounds.
func (a *anyReceive) addLocked(list []*tierqv1.Message) (rest []*tierqv1.Message) {
	for i, m := range list {
		have, bytes := len(a.out.Messages), a.bytes+route.Payload(m)
		if have == a.r.Max || have > 0 && bytes > a.r.MaxBytes || !a.size.add(m) {
			a.full = true
			return list[i:]
		}
		a.out.Messages, a.bytes = append(a.out.Messages, m), bytes
	}
	return nil
}

// wait waits for the first partition that has something. What another one has handed out in the same moment is given back
// without counting.
func (a *anyReceive) wait(ctx context.Context) error {
	ctx, stop := context.WithCancel(ctx)
	defer stop()
	var wg sync.WaitGroup
	var first sync.Once
	var failed error
	var leaderless atomic.Int64
	a.unreadable = nil // a heal may come within the wait
	a.heldUp = nil
	for _, p := range a.here {
		wg.Go(func() {
			ds, epoch, err := a.s.backend.Receive(ctx, a.of(p))
			a.notesHeldUp(err)
			switch a.notesUnreadable(err); {
			case err == nil || ctx.Err() != nil:
			case a.notesQuota(err):
				stop()
			case apierror.Of(err).Code == code.NoLeader: // at the end of its wait, which is the others' too
				a.told(p, err)
				leaderless.Add(1)
				first.Do(func() { failed = err })
			default:
				first.Do(func() {
					if a.told(p, err) {
						stop() // its home has moved: the caller learns where to
					} else {
						failed = err
					}
				})
			}
			if len(ds) == 0 {
				if admission.AnswerOf(ctx).Lacks() {
					stop()
				}
				return
			}
			rest := protoMessages(ds, a.r.Queue, &p)
			a.mu.Lock()
			if len(a.out.Messages) == 0 {
				a.out.Epoch, a.out.MaxAttempts = uint64(epoch), maxAttemptsOf(ds)
				rest = a.addLocked(rest)
			}
			a.mu.Unlock()
			stop()
			a.s.giveBack(ctx, a.r.Queue, a.r.Group, rest)
		})
	}
	wg.Wait()
	switch {
	case len(a.out.Messages) > 0:
		return nil
	case a.overQuota != nil:
		return a.overQuota
	case a.unreadable != nil:
		return a.unreadable
	case int(leaderless.Load()) == len(a.here):
		return failed // nothing is served here any more
	case len(a.out.Elsewhere) > 0:
		return nil
	}
	return failed
}
