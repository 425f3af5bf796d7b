package route

import (
	"cmp"
	"context"
	"slices"
	"sync"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/node/internal/admission"
	"github.com/tierq/tierq/node/internal/apierror"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

const (
	// LookPatience is how long a look at one home holds up the look at the next. A home that waits for a quorum
	// answers late.
	LookPatience = 20 * time.Millisecond
	// longPoll bounds one poll, so that a receive also finds a new partition, or a successor of a frozen home.
	longPoll = 5 * time.Second
	// shortPoll bounds a poll while a partition has no known home. A poll covers only the homes that its host had at
	// the poll's start. shortPoll is also the pause before a host that has failed is asked again.
	shortPoll = 200 * time.Millisecond
	// lateAnswer is how long after its wait a receive still expects answers.
	lateAnswer = 2 * time.Second
	// homelessFor is how long a receive waits while no home serves it. A failover takes less, so this host is probably
	// cut off, and the caller should ask another one.
	homelessFor = 4 * time.Second
	// servedWithin is how lately a home must have served a receive that ends empty.
	servedWithin = time.Second
)

// Homes is this host's part in a forwarded receive.
type Homes struct {
	// LookUp returns the hosts that may be homes, in the order in which to ask them. A host may occur more than once.
	LookUp func() ([]uint64, error)
	// Local receives from the partitions whose home is this host, and returns soon after ctx ends.
	Local func(ctx context.Context, m *tierqv1.ReceiveRequest) (*tierqv1.ReceiveResponse, error)
	// GiveBack releases messages that nobody will get. It may be called after Gather has returned.
	GiveBack func([]*tierqv1.Message)
}

// Gather serves a receive from the homes of all its partitions. It first looks at each host in turn, and then waits at
// all hosts at once. A home that moves or fails is looked up again until the wait ends, or no home has served
// for homelessFor. The error is never a redirect. MaxMessages, MaxBytes and WaitMs of m must be set.
func Gather(ctx context.Context, r *Router, m *tierqv1.ReceiveRequest, homes Homes) (*tierqv1.ReceiveResponse, error) {
	g := &gathering{
		router: r, homes: homes, request: m, out: &tierqv1.ReceiveResponse{},
		end:     time.Now().Add(time.Duration(m.GetWaitMs()) * time.Millisecond),
		answers: make(chan answer), over: make(chan struct{}),
	}
	serving, done := r.receives.begin(ctx)
	defer done()
	err := g.run(serving)
	g.finish(ctx)
	switch {
	case ctx.Err() != nil:
		homes.GiveBack(g.out.Messages)
		return nil, &code.Error{Code: code.DeadlineExceeded, Effect: code.EffectNone, Cause: ctx.Err()}
	case len(g.out.Messages) == 0 && serving.Err() != nil:
		return nil, code.New(code.ShuttingDown, "")
	case len(g.out.Messages) == 0 && err != nil:
		return nil, err
	}
	return g.out, nil
}

// gathering is one forwarded receive. Only the goroutine of Gather uses its fields, but for the channels.
type gathering struct {
	router  *Router
	homes   Homes
	request *tierqv1.ReceiveRequest
	end     time.Time // of the wait

	sources []*source
	answers chan answer
	over    chan struct{} // closed when answers are no longer taken
	local   sync.WaitGroup

	out     *tierqv1.ReceiveResponse
	bytes   int // the payload of out
	surplus []*tierqv1.Message
	served  bool      // some home has answered
	lost    time.Time // since when no home serves; zero: one does, or none has failed yet
}

// source is a host that is asked for messages.
type source struct {
	host uint64
	stop context.CancelFunc // ends the request in flight; nil if there is none
	long bool               // that request is a long poll
	next time.Time          // of the next request; zero before the first one

	elsewhere []*tierqv1.PartitionHome // by the last answer
	serves    bool                     // the last answer came from a home
	err       error                    // of the last answer
	heldUp    *tierqv1.ErrorDetail     // by the last answer
}

type answer struct {
	from *source
	resp *tierqv1.ReceiveResponse
	err  error
	// stopped says that the wait was ended early. Such an answer may have messages, but says nothing about homes.
	stopped bool
}

// run asks until there are messages or the wait is over.
func (g *gathering) run(ctx context.Context) error {
	for ctx.Err() == nil {
		if !g.covered() {
			if err := g.look(ctx); err != nil {
				return err
			}
		}
		if len(g.out.Messages) > 0 {
			return nil
		}
		if err := g.refusedNow(); err != nil {
			return err
		}
		switch left := time.Until(g.end); {
		case g.homeless(homelessFor):
			return g.refusedAtEnd()
		case left >= time.Millisecond:
			g.poll(ctx, left)
			g.await(ctx, g.pause(left))
		case !g.busy() || left < -lateAnswer:
			return g.refusedAtEnd()
		default:
			g.await(ctx, lateAnswer+left)
		}
	}
	return nil
}

// look asks the hosts that are not known to serve, without a wait and one after the other, as each gets the room that
// the others have left.
func (g *gathering) look(ctx context.Context) error {
	hosts, err := g.homes.LookUp()
	if err != nil {
		return err
	}
	for _, host := range hosts {
		g.add(host)
	}
	// Answers may add sources.
	for i := 0; i < len(g.sources) && g.hasRoom() && !g.covered() && ctx.Err() == nil; i++ {
		s, now := g.sources[i], time.Now()
		if s.stop != nil || s.serves || !s.next.IsZero() && (now.Before(s.next) || now.After(g.end)) {
			continue
		}
		g.ask(ctx, s, 0)
		for late := now.Add(LookPatience); s.stop != nil && g.await(ctx, time.Until(late)); {
		}
	}
	return nil
}

func (g *gathering) add(host uint64) {
	if host != 0 && !slices.ContainsFunc(g.sources, func(s *source) bool { return s.host == host }) {
		g.sources = append(g.sources, &source{host: host})
	}
}

// poll keeps a poll waiting at each host that serves.
func (g *gathering) poll(ctx context.Context, left time.Duration) {
	covered, wait := g.covered(), min(left, longPoll)
	if !covered {
		wait = min(wait, shortPoll)
	}
	for _, s := range g.sources {
		switch {
		case s.stop == nil && s.serves && !time.Now().Before(s.next):
			g.ask(ctx, s, wait)
		case s.stop != nil && s.long && !covered:
			s.stop()
		}
	}
}

// pause is how long there is nothing to do, unless an answer comes.
func (g *gathering) pause(left time.Duration) time.Duration {
	if !g.covered() {
		left = min(left, shortPoll)
	}
	for _, s := range g.sources {
		if s.stop == nil && s.serves {
			left = min(left, time.Until(s.next))
		}
	}
	return left
}

// ask sends a source a request for the room that is left.
func (g *gathering) ask(ctx context.Context, s *source, wait time.Duration) {
	m := proto.CloneOf(g.request)
	m.MaxMessages, m.MaxBytes = m.MaxMessages-uint32(len(g.out.Messages)), m.MaxBytes-uint32(g.bytes)
	m.WaitMs = new(uint32(wait.Milliseconds()))
	ctx, stop := context.WithCancel(ctx)
	s.stop, s.long, s.next = stop, wait > shortPoll, time.Now().Add(min(wait, LookPatience))
	local := s.host == g.router.Self()
	request := func() {
		defer stop()
		a := answer{from: s}
		if local {
			a.resp, a.err = g.homes.Local(ctx, m)
		} else {
			a.resp, a.err = g.askRemote(ctx, stop, s.host, m)
		}
		a.stopped = wait > 0 && ctx.Err() != nil
		select {
		case g.answers <- a:
		case <-g.over:
			g.homes.GiveBack(a.resp.GetMessages())
		}
	}
	if local {
		g.local.Go(request)
	} else {
		g.router.receives.running.Go(request) // The caller does not wait for a slow host. pollGrace ends the request.
	}
}

// askRemote receives from another host, within the memory that the answer has here. stop ends ctx.
func (g *gathering) askRemote(ctx context.Context, stop context.CancelFunc, host uint64,
	m *tierqv1.ReceiveRequest) (*tierqv1.ReceiveResponse, error) {
	answer := admission.AnswerOf(ctx)
	if answer == nil {
		return g.router.poll(ctx, host, m)
	}
	if m.GetWaitMs() == 0 {
		stop = nil
	}
	down := func() bool { return g.router.Works != nil && !g.router.Works(host) }
	remote, err := answer.Ask(ctx, int(m.MaxBytes), g.end, stop, down)
	if err != nil {
		return nil, err
	}
	m.MaxBytes = uint32(remote.MaxBytes)
	if stop != nil { // The wait for memory has taken some of the receive's time.
		m.WaitMs = new(min(m.GetWaitMs(), uint32(max(time.Until(g.end).Milliseconds(), 1))))
	}
	resp, err := g.router.poll(ctx, host, m)
	list := resp.GetMessages()
	remote.Done(Payload(list...), Payload(list[:min(len(list), 1)]...))
	return resp, err
}

// await takes one answer, and reports whether the answer came within d.
func (g *gathering) await(ctx context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case a := <-g.answers:
		g.take(a)
		return true
	case <-timer.C:
	case <-ctx.Done():
	}
	return false
}

func (g *gathering) take(a answer) {
	if len(g.out.Messages) == 0 && a.err == nil {
		g.out.Epoch = a.resp.Epoch
	}
	g.keep(a.resp.GetMessages())
	g.out.MaxAttempts = cmp.Or(g.out.MaxAttempts, a.resp.GetMaxAttempts())
	g.out.Warning = cmp.Or(g.out.Warning, a.resp.GetWarning())
	s := a.from
	if s.stop = nil; a.stopped {
		return
	}
	s.err, s.serves = a.err, a.err == nil || code.Is(apierror.Of(a.err), code.GroupPaused, code.ConsumerLimit)
	g.served, s.heldUp = g.served || s.serves, a.resp.GetHeldUp()
	if slices.ContainsFunc(g.sources, func(s *source) bool { return s.serves }) {
		g.lost = time.Time{}
	} else if g.lost.IsZero() {
		g.lost = time.Now()
	}
	switch {
	case !s.serves:
		s.next = time.Now().Add(shortPoll)
		g.add(apierror.Of(a.err).HomeHost)
	case a.err == nil:
		s.elsewhere, g.out.Partitions = a.resp.Elsewhere, max(g.out.Partitions, a.resp.Partitions)
		for _, e := range s.elsewhere {
			g.add(e.Host)
		}
	}
}

// keep adds messages to the answer until one does not fit. Only the first of the whole answer may exceed MaxBytes.
func (g *gathering) keep(list []*tierqv1.Message) {
	for i, m := range list {
		have, bytes := len(g.out.Messages), g.bytes+Payload(m)
		if have == int(g.request.MaxMessages) || have > 0 && bytes > int(g.request.MaxBytes) {
			g.surplus = append(g.surplus, list[i:]...)
			return
		}
		g.out.Messages, g.bytes = append(g.out.Messages, m), bytes
	}
}

// Payload returns what messages count against a caller's max_bytes.
func Payload(messages ...*tierqv1.Message) (bytes int) {
	for _, m := range messages {
		bytes += len(m.GetBody()) + len(m.GetKey())
		for _, h := range m.GetHeaders() {
			bytes += len(h.GetName()) + len(h.GetValue())
		}
	}
	return bytes
}

func (g *gathering) hasRoom() bool {
	return len(g.surplus) == 0 && len(g.out.Messages) < int(g.request.MaxMessages) && g.bytes < int(g.request.MaxBytes)
}

func (g *gathering) busy() bool {
	return slices.ContainsFunc(g.sources, func(s *source) bool { return s.stop != nil })
}

// homeless reports whether no home has served for a time.
func (g *gathering) homeless(d time.Duration) bool {
	return !g.lost.IsZero() && time.Since(g.lost) >= d
}

// covered reports whether each partition has a home that serves.
func (g *gathering) covered() bool {
	for p := range max(g.out.Partitions, 1) {
		away := func(e *tierqv1.PartitionHome) bool { return e.Partition == p }
		if !slices.ContainsFunc(g.sources, func(s *source) bool {
			return s.serves && !slices.ContainsFunc(s.elsewhere, away)
		}) {
			return false
		}
	}
	return true
}

// refusedNow returns a refusal that more waiting does not mend: that of the lease quota, or a fault of the request
// while no home serves.
func (g *gathering) refusedNow() (err error) {
	serves := false
	for _, s := range g.sources {
		serves = serves || s.serves || s.stop != nil
		if s.err == nil {
			continue
		}
		switch e := apierror.Of(s.err); {
		case e.Code == code.ConsumerLimit && e.RetryAfterMs > 0:
			return s.err
		case !s.serves && !moving(e) && !e.IsUnreadable():
			err = s.err
		}
	}
	if serves {
		return nil
	}
	return err
}

// refusedAtEnd returns the error of a receive that has got nothing. A receive that a home has just served is
// only empty, unless the group is paused or at a limit, or a home cannot read its messages.
func (g *gathering) refusedAtEnd() error {
	var failed error
	for _, s := range g.sources {
		if s.err != nil && (s.serves || apierror.Of(s.err).IsUnreadable()) {
			return s.err
		}
		failed = cmp.Or(failed, s.err)
	}
	if g.served && !g.homeless(servedWithin) {
		return g.heldUpEverywhere()
	}
	return Unreached(failed)
}

// heldUpEverywhere returns a refusal if every partition is paused or at a limit.
func (g *gathering) heldUpEverywhere() (err error) {
	for _, s := range g.sources {
		if s.serves && s.heldUp == nil || !g.covered() {
			return nil
		}
		if s.serves {
			err = s.heldUp.Err()
		}
	}
	return err
}

// finish ends the requests in flight, and takes the answers that come at once.
func (g *gathering) finish(ctx context.Context) {
	for _, s := range g.sources {
		if s.stop != nil {
			s.stop()
		}
	}
	for late := time.Now().Add(LookPatience); g.busy() && g.await(ctx, time.Until(late)); {
	}
	close(g.over)
	g.local.Wait()
	g.homes.GiveBack(g.surplus)
}

// moving reports whether a refusal says that the home is elsewhere, is being chosen, or cannot be reached.
func moving(e *code.Error) bool {
	return redirects(e) || code.Is(e, code.NoLeader, code.Unavailable, code.ShuttingDown, code.QuorumLost,
		code.DeadlineExceeded, code.ReadOnlyDegraded, code.ClockSkew)
}

func redirects(e *code.Error) bool {
	return code.Is(e, code.NotOwner, code.NotReplica, code.StaleLeader, code.Divergent)
}

// Unreached is the refusal of a forwarded call that no home has served. err is the last failure, or nil.
func Unreached(err error) error {
	if err != nil {
		if e := apierror.Of(err); e.Effect == code.EffectNone && !redirects(e) && e.Code != code.Unavailable {
			return err
		}
	}
	return &code.Error{
		Code: code.Unavailable, Effect: code.EffectNone, RetryAfterMs: uint32(shortPoll.Milliseconds()), Cause: err,
		Text: "this host cannot reach the group's home now: repeat after a pause, at any host",
	}
}
