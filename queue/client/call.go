package client

import (
	"cmp"
	"context"
	"errors"
	"math"
	"net/http/httptrace"
	"sync"
	"sync/atomic"
	"time"

	"connectrpc.com/connect"

	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
	"github.com/tierq/tierq/queue/code"
)

// apis are the stubs of one address, each service's made when it is used first: most clients use few of them, and there may be many clients.
type apis struct {
	addr   string
	pipes  *hostPipes
	queue  func() tierqv1connect.QueueServiceClient
	group  func() tierqv1connect.GroupServiceClient
	status func() tierqv1connect.StatusServiceClient
	admin  func() tierqv1connect.AdminServiceClient
	stream func() tierqv1connect.StreamServiceClient
	fleet  func() tierqv1connect.FleetServiceClient
	access func() tierqv1connect.AccessServiceClient

	snapshot func() tierqv1connect.SnapshotServiceClient
	check    func() tierqv1connect.CheckServiceClient

	replication func() tierqv1connect.ReplicationServiceClient
	standby     func() tierqv1connect.StandbyServiceClient
	backup      func() tierqv1connect.BackupServiceClient
	layout      func() tierqv1connect.LayoutServiceClient
	redrive     func() tierqv1connect.RedriveServiceClient
	messageMove func() tierqv1connect.MessageMoveServiceClient
	schedule    func() tierqv1connect.ScheduleServiceClient
	message     func() tierqv1connect.MessageServiceClient
	hold        func() tierqv1connect.HoldServiceClient
	job         func() tierqv1connect.JobServiceClient
	preview     func() tierqv1connect.PreviewServiceClient
	monitor     func() tierqv1connect.MonitorServiceClient
}

// maxResponseBytes bounds one answer: one message may have 16 MiB, and hosts of older versions send up to 32 MiB.
const maxResponseBytes = 64 << 20

func newAPIs(hc connect.HTTPClient, scheme, addr string) *apis {
	base := scheme + "://" + addr
	return &apis{
		addr:   addr,
		queue:  stubs(tierqv1connect.NewQueueServiceClient, hc, base),
		group:  stubs(tierqv1connect.NewGroupServiceClient, hc, base),
		status: stubs(tierqv1connect.NewStatusServiceClient, hc, base),
		admin:  stubs(tierqv1connect.NewAdminServiceClient, hc, base),
		fleet:  stubs(tierqv1connect.NewFleetServiceClient, hc, base),
		access: stubs(tierqv1connect.NewAccessServiceClient, hc, base),

		snapshot: stubs(tierqv1connect.NewSnapshotServiceClient, hc, base),
		check:    stubs(tierqv1connect.NewCheckServiceClient, hc, base),

		replication: stubs(tierqv1connect.NewReplicationServiceClient, hc, base),
		standby:     stubs(tierqv1connect.NewStandbyServiceClient, hc, base),
		backup:      stubs(tierqv1connect.NewBackupServiceClient, hc, base),
		layout:      stubs(tierqv1connect.NewLayoutServiceClient, hc, base),
		redrive:     stubs(tierqv1connect.NewRedriveServiceClient, hc, base),
		messageMove: stubs(tierqv1connect.NewMessageMoveServiceClient, hc, base),
		schedule:    stubs(tierqv1connect.NewScheduleServiceClient, hc, base),
		message:     stubs(tierqv1connect.NewMessageServiceClient, hc, base),
		hold:        stubs(tierqv1connect.NewHoldServiceClient, hc, base),
		job:         stubs(tierqv1connect.NewJobServiceClient, hc, base),
		preview:     stubs(tierqv1connect.NewPreviewServiceClient, hc, base),
		monitor:     stubs(tierqv1connect.NewMonitorServiceClient, hc, base),
	}
}

func stubs[T any](of func(connect.HTTPClient, string, ...connect.ClientOption) T, hc connect.HTTPClient, base string) func() T {
	return sync.OnceValue(func() T { return of(hc, base, stubOptions()...) })
}

func stubOptions() []connect.ClientOption {
	return []connect.ClientOption{
		connect.WithReadMaxBytes(maxResponseBytes),
		connect.WithAcceptCompression("gzip", nil, nil), // the network is near: bytes are cheaper than gzip
	}
}

// stub picks a method of one address's stubs.
type stub[Req, Res any] func(*apis) func(context.Context, *connect.Request[Req]) (*connect.Response[Res], error)

// how says how a call may be tried.
type how struct {
	to route
	// mutates: a lost answer is an unknown outcome.
	mutates bool
	// idempotent: a call of unknown outcome may be repeated.
	idempotent bool
	// wait is how long the host may hold the call by design (long poll).
	wait time.Duration
	// timeout replaces CallTimeout for a context without a deadline.
	timeout time.Duration
	// brisk: the first tries are shorter than AttemptTimeout, see briskTry.
	brisk bool
	// failed, if set, hears of every try that failed.
	failed func(*code.Error)
	// turn, if set, follows the pause after a refusal, and may hold the next try back until its context ends.
	turn func(context.Context, *code.Error) error
	// from, if set, receives the address that answered.
	from *string
	// first, if set, is a try that was made before the call.
	first *failedTry
	// began and refusal, if set, are the start and the last refusal of earlier calls that this one repeats.
	began   time.Time
	refusal *code.Error
	// tryIn, if set, replaces the call's context for each try: a try that has begun gets its answer.
	tryIn context.Context
}

// failedTry is a try at one host that got a refusal, or no answer.
type failedTry struct {
	link  *link
	began time.Time
	sent  bool // the request may have been on the wire
	err   error
}

// maxHops bounds the redirects that are followed without a pause.
const maxHops = 4

// call does one call: it picks a host, follows hints, and tries again as far as h and the error allow, until ctx ends.
// The error is a *code.Error; once a try may have been applied its effect stays EffectMaybe, unless a later try answers.
func call[Req, Res any](ctx context.Context, c *Client, h how, f stub[Req, Res], req *Req) (*Res, error) {
	ctx, cancel := c.bound(ctx, h)
	defer cancel()
	if h.began.IsZero() {
		h.began = time.Now()
	}
	t := &tries{c: c, h: h, answer: h.refusal}
	if h.first != nil {
		t.n++
		if err := t.after(ctx, h.first.link, c.blame(ctx, h, *h.first)); err != nil {
			return nil, err
		}
	}
	for {
		l, err := t.next(ctx)
		if err != nil {
			return nil, err
		}
		t.direct = !c.setForward(req)
		began := time.Now()
		res, e := try(cmp.Or(h.tryIn, ctx), c, h, t.timeout(ctx), l, f, req)
		if e == nil {
			if h.from != nil {
				*h.from = l.addr
			}
			return res, nil
		}
		// The connection to a frozen or unreachable host would have ended with an unanswered ping.
		t.slow = errors.Is(e, context.DeadlineExceeded) && time.Since(began) > c.opts.PingAfter+c.opts.PingTimeout
		if err := t.after(ctx, l, e); err != nil {
			return nil, err
		}
	}
}

// bound gives ctx a deadline if it has none, and ends it when the client closes.
func (c *Client) bound(ctx context.Context, h how) (context.Context, context.CancelFunc) {
	timeout := c.opts.CallTimeout + h.wait
	if h.timeout > 0 {
		timeout = h.timeout
	}
	cancelTimeout := context.CancelFunc(func() {})
	if _, ok := ctx.Deadline(); !ok {
		ctx, cancelTimeout = context.WithTimeout(ctx, timeout)
	}
	ctx, cancel := context.WithCancelCause(ctx)
	stop := context.AfterFunc(c.base, func() { cancel(errClosed()) })
	return ctx, func() { stop(); cancel(nil); cancelTimeout() }
}

// tries is the memory of one call over its tries.
type tries struct {
	c       *Client
	h       how
	last    *code.Error
	answer  *code.Error // the last one that gave a reason
	maybe   bool
	n       int // tries so far
	hops    int
	refused int
	avoid   string
	direct  bool // the last try did not ask to be forwarded
	slow    bool // the last try timed out at a host that was reachable

	token  tokenNumber // of the last try
	denied int         // tries whose token was refused
}

// next waits for a host to try.
func (t *tries) next(ctx context.Context) (*link, error) {
	for {
		if ctx.Err() != nil {
			return nil, t.outOfTime(ctx)
		}
		if err := t.awaitToken(ctx); err != nil {
			return nil, err
		}
		l, wait, fatal := t.c.router.pick(t.h.to, t.avoid)
		switch {
		case l != nil:
			return l, nil
		case fatal != nil:
			return nil, sticky(fatal, t.maybe)
		case t.c.opts.FailFast && t.last != nil && !t.slow && t.c.router.allFailed():
			return nil, sticky(t.last, t.maybe)
		}
		if err := t.c.sleep(ctx, wait); err != nil {
			return nil, t.outOfTime(ctx)
		}
	}
}

// after decides about a failed try: nil means try again, now.
func (t *tries) after(ctx context.Context, l *link, e *code.Error) error {
	t.maybe = t.maybe || e.Effect == code.EffectMaybe
	if isCancelled(ctx) && !answeredError(e) { // The host is not to blame.
		if t.h.failed != nil {
			t.h.failed(cancelled(ctx, t.last, e.Effect == code.EffectMaybe))
		}
		return t.outOfTime(ctx)
	}
	e = t.withReason(e)
	if t.last == nil || e.Code != code.DeadlineExceeded || ctx.Err() == nil {
		t.last = e // a try that the caller's deadline cut short says less than the one before it
	}
	if t.h.failed != nil {
		t.h.failed(e)
	}
	if refusesToken(e) {
		if atOnce, err := t.renewToken(ctx, e); atOnce || err != nil {
			return err
		}
	}
	switch judge(e, t.h.idempotent) {
	case giveUp:
		return sticky(e, t.maybe)
	case lost:
		t.c.router.moveOn(l.addr)
		return nil
	}
	if t.redirected(l, e) {
		return nil
	}
	t.avoid = ""
	if hostBound(t.h.to, e.Code) {
		t.avoid = l.addr
		t.c.router.moveOn(l.addr)
	}
	if e.Cause != nil && !answeredError(e) {
		return nil // the link pauses; with another address at hand this call does not
	}
	if t.c.sleep(ctx, t.c.retryPause(t.refused, e)) != nil || t.h.turn != nil && t.h.turn(ctx, e) != nil ||
		t.h.mutates && !t.maybe && endsSoon(ctx, t.h.began, e) {
		return t.outOfTime(ctx)
	}
	t.refused++
	return nil
}

// withReason returns e, and adds the last answer's reason if e has none: a try that times out or breaks must not hide
// why the tries before it were refused.
func (t *tries) withReason(e *code.Error) *code.Error {
	if givesReason(e) {
		t.answer = e
		return e
	}
	return withRefusal(e, t.answer)
}

// The repeat of a refused change needs a quarter of the call's time to be left, within these bounds. If the deadline
// cut that try short, the caller would get an unknown outcome in place of the refusal. A full queue refuses only after
// a commit, which can take long on a slow disk. A call that waits for a failover keeps only leastTry, because its next
// try is likely to succeed.
const (
	leastTry = 100 * time.Millisecond
	ampleTry = time.Second
)

// endsSoon waits for the end of ctx and returns true, if too little time is left to repeat a change after a refusal.
func endsSoon(ctx context.Context, began time.Time, refusal *code.Error) bool {
	deadline, ok := ctx.Deadline()
	needed := leastTry
	if !awaitsFailover(refusal) {
		needed = min(max(deadline.Sub(began)/4, leastTry), ampleTry)
	}
	if !ok || time.Until(deadline) >= needed {
		return false
	}
	<-ctx.Done()
	return true
}

// redirected follows the hint of e, unless it leads back, to a host in backoff, or too often.
func (t *tries) redirected(l *link, e *code.Error) bool {
	addr := ""
	switch t.h.to.kind {
	case toHome:
		addr = e.HomeAPI
	case toLeader:
		if e.Code != code.ReadOnlyDegraded { // That address is a guess, for clients that would not move on without one.
			addr = e.LeaderAPI
		}
	}
	if addr = t.c.router.hint(t.h.to, addr, l.addr); addr == "" {
		t.c.router.forget(t.h.to, l.addr)
		return false
	}
	if t.direct && t.hops < maxHops && e.Code == code.NotOwner && t.c.forwards() {
		t.hops++
		t.avoid = ""
		t.c.router.hint(t.h.to, l.addr, l.addr) // The host that has answered can forward the call.
		return true
	}
	if addr == l.addr || t.hops >= maxHops || !t.c.router.usable(addr) {
		t.hops = 0
		return false
	}
	t.hops++
	t.avoid = ""
	return true
}

// outOfTime is the error of a call whose context ended: the last refusal if there is one, since it says why.
func (t *tries) outOfTime(ctx context.Context) error {
	cause := context.Cause(ctx)
	if closed := code.Of(cause); closed != nil {
		return sticky(closed, t.maybe)
	}
	if isCancelled(ctx) {
		return cancelled(ctx, t.last, t.maybe)
	}
	if t.maybe {
		return code.Maybe(code.QuorumLost, errors.Join(cause, t.last), "the time ran out and the outcome is unknown; the last try said: %s", t.last.Error())
	}
	if t.last == nil && t.c.router.allFailed() {
		return t.c.noHostAnswers(cause)
	}
	if t.last == nil {
		return &code.Error{Code: code.DeadlineExceeded, Effect: code.EffectNone, Cause: cause}
	}
	e := *t.last
	e.Cause = errors.Join(cause, e.Cause)
	return &e
}

func (c *Client) noHostAnswers(cause error) *code.Error {
	why := ": check the addresses and that the hosts run"
	if last := c.lastFailure.Load(); last != nil {
		why = "; the last try of another call said: " + last.Text
	}
	return &code.Error{Code: code.Unavailable, Effect: code.EffectNone, Cause: cause,
		Text: "no host answers at " + c.router.list() + why}
}

// try does one try at one host and tells its link how it went.
func try[Req, Res any](ctx context.Context, c *Client, h how, timeout time.Duration, l *link, f stub[Req, Res], req *Req) (*Res, *code.Error) {
	began := time.Now()
	sent := new(atomic.Bool)
	tctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	tctx = httptrace.WithClientTrace(tctx, &httptrace.ClientTrace{
		// From here the request may be on the wire, also after this try was given up.
		GotConn: func(httptrace.GotConnInfo) { sent.Store(true) },
	})
	res, err := f(c.apisOf(l.addr))(tctx, connect.NewRequest(req))
	if err == nil {
		l.answered()
		c.tokens.accepted.Store(true)
		return res.Msg, nil
	}
	return nil, c.blame(ctx, h, failedTry{link: l, began: began, sent: sent.Load(), err: err})
}

// blame tells a link how a try has failed, and returns the try's error.
func (c *Client) blame(ctx context.Context, h how, t failedTry) *code.Error {
	l, began := t.link, t.began
	e, answered := asError(t.err, l.addr, t.sent, h.mutates)
	switch {
	case !answered:
		// A caller that went away says nothing about the host; one whose time ran out does, if it waited long enough.
		if ctx.Err() == nil || (errors.Is(context.Cause(ctx), context.DeadlineExceeded) && time.Since(began) >= patience+h.wait) {
			c.router.failed(l)
			harmless, _ := asError(t.err, l.addr, false, false)
			c.lastFailure.Store(harmless)
			l.silentSince(c.opts.Clock.Now().Add(h.wait - time.Since(began)))
			c.wantRefresh()
		}
	case c.losesLink(e):
		l.refused(e)
	default:
		l.answered()
	}
	return e
}

// patience is how long a host may be silent before a caller's own short deadline counts against it.
const patience = 500 * time.Millisecond

// briskTry is how long the first try of a publish may take, doubled by each further one up to AttemptTimeout: a host
// that sends it on to a leader that has just died cannot know better for a while, and the same seqs may go elsewhere.
const briskTry = 2 * time.Second

// timeout bounds the next try. It leaves half of the time to a second host if the call may be repeated.
func (t *tries) timeout(ctx context.Context) time.Duration {
	if deadline, ok := ctx.Deadline(); ok {
		return t.within(time.Until(deadline))
	}
	return t.within(math.MaxInt64)
}

// within is timeout for a call that has so much time left.
func (t *tries) within(left time.Duration) time.Duration {
	d := t.c.opts.AttemptTimeout + t.h.wait
	if t.h.brisk {
		d = min(d, briskTry<<min(t.n, 10))
	}
	t.n++
	if half := left / 2; half < d && t.h.idempotent && t.h.wait == 0 {
		d = max(half, patience)
	}
	return d
}

// hostBound reports whether c says something about the host that answered, so that another one may do better. A home without
// a quorum may be cut off: the others know where the group is by now.
func hostBound(to route, c code.Code) bool {
	switch c {
	case code.QuorumLost:
		return to.kind == toHome
	case code.ReadOnlyDegraded: // The host may be stalled, and know nothing of the new leader.
		return true
	case code.NotOwner, code.NotReplica, code.StaleLeader, code.LeaseExpired, code.StaleGeneration, code.NoLeader,
		code.ShuttingDown, code.ClockSkew, code.Divergent, code.Unavailable, code.DeadlineExceeded, code.AuthFailed:
		return true
	}
	return false
}

// answeredError reports whether a host spoke: its errors carry connect's as cause and were read off the wire.
func answeredError(e *code.Error) bool {
	var ce *connect.Error
	return errors.As(e.Cause, &ce) && connect.IsWireError(e.Cause)
}

// electionPause bounds the pause while the fleet chooses a leader or a home, which takes one to three seconds: who asks a few times a
// second learns of the new one soon after it is there.
const electionPause = 300 * time.Millisecond

// retryPause is the pause after the nth refusal: full jitter over a doubling bound, and at least what the host has
// asked for.
func (c *Client) retryPause(n int, e *code.Error) time.Duration {
	asked := time.Duration(e.RetryAfterMs) * time.Millisecond
	limit := c.opts.RetryCap
	if awaitsFailover(e) {
		limit = min(limit, electionPause)
	}
	d := c.jitter(max(c.opts.RetryBase, min(asked, limit)), limit, n)
	if asked > 0 {
		d = max(d, asked+c.jitter(asked, c.opts.RetryCap, 0)/4)
	}
	return max(d, time.Millisecond)
}

// awaitsFailover reports whether a refusal may end with the choice of a leader or a home.
func awaitsFailover(e *code.Error) bool {
	switch e.Code {
	case code.NotOwner, code.NotReplica, code.NoLeader, code.StaleLeader, code.ReadOnlyDegraded:
		return true
	}
	return e.Code == code.Unavailable && e.RetryAfterMs > 0 // A host could not forward the call.
}

// reconnectPause is the pause of a link before its nth reconnect.
func (c *Client) reconnectPause(n int) time.Duration {
	return c.jitter(c.opts.ReconnectBase, c.opts.ReconnectCap, n)
}

// jitter draws from [0, min(cap, base × 2^n)).
func (c *Client) jitter(base, limit time.Duration, n int) time.Duration {
	d := limit
	if n < 30 && base<<n < limit {
		d = base << n
	}
	return time.Duration(c.opts.Rand() * float64(d))
}

// sleep waits for d or until ctx ends.
func (c *Client) sleep(ctx context.Context, d time.Duration) error {
	if d <= 0 {
		return ctx.Err()
	}
	select {
	case <-c.opts.Clock.After(d):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}
