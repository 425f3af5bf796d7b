package client

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/queue/code"
)

// Handler works on one message. nil acks it, even after the lease was lost. An error nacks it, and the message's
// history keeps the error with its causes. See NackAfter, Reject, Hold, Unhandled, ErrRelease and ErrAbandon for other
// ends.
//
// The context ends when the lease is lost, when the consumer stops and DrainTimeout has passed, or when the client is
// closed. After one of the last two, an error that would nack the message releases it without counting, unless the
// error is a NackAfter.
//
// In a queue with key order, a key's next message reaches a Handler only when the ack of the message before it is
// answered, unless ConsumeOptions.KeyBatches is set.
//
// If a Handler panics or calls runtime.Goexit, its message is nacked with that as the reason and the consumer goes on.
// The stack goes to the history, and to Options.Logger, or without one to the standard log.
type Handler func(ctx context.Context, d *Delivery) error

// ErrRelease, returned by a Handler, gives the message back without counting a failure.
var ErrRelease = errors.New("release")

// NackAfter is the error of a Handler that overrides the group's backoff. The longest Delay is the queue's MaxDelay, or
// 12 h if that is more. A longer Delay is cut to that limit, with a warning in the log. A Delay below 0
// keeps the group's backoff.
type NackAfter struct {
	Delay time.Duration
	Err   error
}

func (e *NackAfter) Error() string {
	if e.Delay < 0 {
		return fmt.Sprint(e.Err)
	}
	return fmt.Sprintf("again after %s: %v", e.Delay, e.Err)
}

// Unwrap returns the reason.
func (e *NackAfter) Unwrap() error { return e.Err }

// Reject is the error of a Handler that makes the message a dead letter now.
type Reject struct{ Reason string }

func (e *Reject) Error() string { return "reject: " + e.Reason }

// ConsumeOptions shape a consumer loop. Zero values mean the defaults.
type ConsumeOptions struct {
	// Concurrency is how many handlers run at once. Defaults to 1.
	Concurrency int
	// MaxInFlight bounds the messages that are leased at once, in all partitions together: those that handlers work
	// on, and those that are fetched ahead. It is raised to Concurrency, and Ahead can lower the bound. If you set
	// MaxInFlight and leave Ahead at 0, only MaxInFlight applies. The default is 256, and grows up to 2,048 while the
	// handlers finish that many messages in a tenth of Ahead.
	MaxInFlight int
	// Ahead bounds the messages that are fetched ahead: as many as the handlers finish in this time at their recent
	// speed, and none at the start. A message that waits for twice this time goes back to the group, and uses no
	// attempt. Defaults to 250 ms, unless MaxInFlight is set. A value below 0 means no such bound.
	Ahead time.Duration
	// MaxInFlightBytes bounds the bodies and keys of the messages that are fetched ahead. A single message may be
	// larger. Defaults to 2 MiB, and grows up to 16 MiB with the default of MaxInFlight.
	MaxInFlightBytes int
	// KeyBatches runs a key's messages one after the other without waiting for each ack, in a queue with key order
	// whose group has key batches. After a crash of the consumer or of the home, the messages from the first one
	// without a confirmed ack on come again, in order, even if their handlers had finished.
	KeyBatches bool
	// Wait is the length of a long poll, which is used if a proxy cannot stream. Defaults to 5 s; at most 20 s.
	Wait time.Duration
	// Lease overrides the group's lease.
	Lease time.Duration
	// Consumer names this consumer.
	Consumer string
	// NoExtend lets a lease run out, even while its message is handled or waits for a handler. By default the client
	// extends a lease when half of it has passed.
	NoExtend bool
	// DrainTimeout is how long handlers may go on after the consumer is stopped. Their contexts then end. The consumer
	// tries for as long, and at least for 3 s, to release the messages that no handler has seen. Defaults to 30 s.
	DrainTimeout time.Duration
	// StopGrace, if above 0, releases a message whose handler fails during a stop, or at most this long before the
	// stop. A stop signal to the whole process group also kills a handler's child processes. Each nack therefore waits
	// for this time, while its handler goes on with the next message. NackAfter and Reject keep their effect.
	StopGrace time.Duration
	// AckTimeout bounds one settling call. Defaults to 30 s.
	AckTimeout time.Duration
	// OnSettled, if set, hears of every message that was settled; it must not block. A panic in it is only logged.
	// A settle that fails is also a warning to Options.Logger. Without either, the warning goes to the standard log.
	OnSettled func(d *Delivery, s Settled)

	// The window, and its bytes, are the defaults, which grow for quick handlers.
	grows, growsBytes bool
}

const (
	defaultWindow      = 256
	defaultWindowBytes = 2 << 20
	// quickWindow is the default window of the quickest handlers. With defaultWindow they would wait for the network.
	quickWindow  = 2048
	defaultAhead = 250 * time.Millisecond
)

func (o *ConsumeOptions) ensureDefaults() {
	orInt(&o.Concurrency, 1)
	if o.MaxInFlight > 0 && o.Ahead == 0 {
		o.Ahead = -1
	}
	if o.MaxInFlight == 0 && o.Ahead >= 0 {
		o.MaxInFlight, o.grows, o.growsBytes = quickWindow, true, o.MaxInFlightBytes == 0
	}
	orInt(&o.MaxInFlight, defaultWindow)
	o.MaxInFlight = max(o.MaxInFlight, o.Concurrency)
	orDuration(&o.Ahead, defaultAhead)
	orInt(&o.MaxInFlightBytes, defaultWindowBytes)
	orDuration(&o.Wait, defaultWait)
	orDuration(&o.DrainTimeout, 30*time.Second)
	orDuration(&o.AckTimeout, 30*time.Second)
}

// Consume runs h on the messages of group until ctx ends or the fleet says that there is nothing to go on with (the
// queue or group does not exist, this client has no right). It is served from every partition at once, by a stream to the
// group's home in each, which it follows when it moves; a host or proxy that does not stream is polled. On the way out it
// starts no new message, lets handlers finish, settles what they finished, and releases what no handler has seen. It returns
// nil if ctx ended it. A single active consumer gives up its place before Consume returns.
func (c *Client) Consume(ctx context.Context, queue, group string, h Handler, o ConsumeOptions) error {
	if e := checkText("the names of queue, group and consumer", queue, group, o.Consumer); e != nil {
		return e
	}
	o.ensureDefaults()
	if !c.consumers.add() {
		return errClosed()
	}
	defer c.consumers.done()
	running, stop := context.WithCancel(ctx)
	defer stop()
	defer context.AfterFunc(c.consumers.closing, stop)()
	l := &consumer{c: c, queue: queue, group: group, h: h, o: o, callerDone: ctx.Done()}
	err := l.run(running)
	if err == nil && ctx.Err() == nil {
		return errClosed()
	}
	return err
}

// consumer is one running Consume.
type consumer struct {
	c            *Client
	queue, group string
	h            Handler
	o            ConsumeOptions
	ordered      bool // the queue has key order
	lanesMu      sync.Mutex
	lanes        []*lane         // one for each partition; more may come
	stopped      <-chan struct{} // closed: no handler starts any more
	callerDone   <-chan struct{} // of the caller's context, which a handler may see end a moment before stopped
	backlog      *backlog
	pace         *pace
	shares       *shares
	workers      sync.WaitGroup
	leases       *leases
	outage       outageWarnings
}

// job is one leased message on its way through a consumer.
type job struct {
	*Delivery
	lane    *lane
	session *session // nil: it was polled
	size    int
	came    time.Time
	ordered bool // it has a key, in a queue with key order
	key     orderKey
	batch   *keyBatch // nil unless it follows, or is followed by, a message without waiting for an ack
	passed  bool      // it has passed its key's turn on before its ack was answered
	// finished says that an earlier delivery of the message was acked while this one waited for its key's turn.
	finished bool
	// ackedLate says that the message is finished although its key batch has failed.
	ackedLate bool
	// lingers says that a goroutine of its own settles the message and frees its room, after the handler has gone on.
	lingers bool

	// Guarded by the leases' mu.
	due  time.Time // when its lease is to be lengthened
	lost func()    // ends its handler's context; nil before it has one
	gone bool      // the lease is lost
}

func (l *consumer) run(ctx context.Context) error {
	n, err := l.partitions(ctx)
	if n == 0 {
		return err
	}
	serving, stop := context.WithCancel(ctx)
	defer stop()
	l.stopped = serving.Done()
	l.backlog, l.pace, l.leases = newBacklog(), newPace(l), newLeases(l)
	defer context.AfterFunc(serving, l.backlog.stop)()
	l.makeLanes(int(n))
	keeping := l.leases.start()
	pacing := l.pace.start()
	handlers, cancel := context.WithCancel(context.WithoutCancel(ctx))
	defer cancel()
	// The stop comes first, or this consumer could receive the message that an interrupted handler releases.
	defer context.AfterFunc(l.c.consumers.closing, func() { stop(); cancel() })()
	for i := range l.o.Concurrency {
		l.workers.Go(func() { l.worker(handlers, i) })
	}
	err = l.serve(serving, stop)
	stop()
	l.backlog.stop()
	var releases sync.WaitGroup
	l.releaseQueued(&releases)
	l.drain(cancel)
	releases.Wait()
	pacing()
	for _, n := range l.allLanes() {
		n.acks.wait()
	}
	l.closeLanes()
	keeping()
	return err
}

// partitions asks until it is told, or told that there is nothing to ask for. 0 without an error: ctx ended.
func (l *consumer) partitions(ctx context.Context) (uint32, error) {
	for refused := 0; ; refused++ {
		// What the client remembers may be of an earlier queue of that name.
		at, err := l.c.locateBy(ctx, l.watched(read(route{})), l.queue)
		switch {
		case err == nil:
			if l.ordered = at.ordered; l.group == "" && at.partitions == 1 {
				l.c.router.preferLeader(homeOf(l.queue, l.group))
			}
			if p := l.c.placerOf(l.queue); p != nil {
				return p.know(at), nil
			}
			return 0, errClosed()
		case ctx.Err() != nil:
			return 0, nil
		case !worthWaiting(callError(err)):
			return 0, err
		}
		if l.c.sleep(ctx, l.c.retryPause(refused, callError(err))) != nil {
			return 0, nil
		}
	}
}

// makeLanes makes a lane for each of n partitions.
func (l *consumer) makeLanes(n int) {
	for p := range n {
		l.lanes = append(l.lanes, newLane(l, uint32(p), 0, 1))
	}
	l.shares = newShares(n)
	l.divide()
}

// divide divides what may be in flight among the lanes, as things are, and returns when to do that again; 0: when something
// happens. One goroutine at a time calls it.
func (l *consumer) divide() time.Duration {
	total := l.pace.wanted()
	orders, again := l.shares.plan(total, l.c.opts.Clock.Now())
	lanes, bytes := l.allLanes(), l.o.MaxInFlightBytes
	if l.o.growsBytes && total > max(defaultWindow, l.o.Concurrency) {
		bytes = bytes / defaultWindow * min(total, quickWindow)
	}
	for _, o := range orders {
		lane := lanes[o.lane]
		if s := lane.resize(o.window, max(bytes/total*o.window, 1), o.confirm); s != nil {
			l.pace.calls.Go(func() { lane.grow(s) }) // a host that takes nothing holds up its lane only
		}
	}
	return again
}

// allLanes returns the lanes that there are, by partition.
func (l *consumer) allLanes() []*lane {
	l.lanesMu.Lock()
	defer l.lanesMu.Unlock()
	return l.lanes[:len(l.lanes):len(l.lanes)]
}

// serve runs the lanes until ctx ends or one of them has nothing to go on with, which ends all. Partitions that the queue gets meanwhile
// are served too.
func (l *consumer) serve(ctx context.Context, stop func()) error {
	var lanes sync.WaitGroup
	var once sync.Once
	var first error
	begin := func(n *lane) {
		lanes.Go(func() {
			if err := n.serve(ctx); err != nil {
				once.Do(func() { first = err })
				stop()
			}
		})
	}
	for _, n := range l.allLanes() {
		begin(n)
	}
	lanes.Go(func() { l.follow(ctx, begin) })
	lanes.Wait()
	return first
}

// follow adds a lane for every partition that the queue gets, until ctx ends.
func (l *consumer) follow(ctx context.Context, begin func(*lane)) {
	for n := 0; ; {
		known, grown := l.c.knownPartitions(l.queue)
		n = max(n, int(known))
		for p := len(l.allLanes()); p < n; p++ {
			added := newLane(l, uint32(p), 0, 1)
			l.lanesMu.Lock()
			l.lanes = append(l.lanes, added)
			l.lanesMu.Unlock()
			l.shares.add()
			begin(added)
			l.c.log.Info("the queue has grown", zap.String("queue", l.queue), zap.String("group", l.group), zap.Int("partition", p))
			l.pace.look()
		}
		select {
		case <-grown:
		case <-l.c.opts.Clock.After(refreshPartitions):
			if l.toldPartitions() != len(l.allLanes()) {
				n = int(l.c.relocate(ctx, l.queue))
			}
		case <-ctx.Done():
			return
		}
	}
}

// toldPartitions is the most partitions that an open stream has told of, or 0. Such a stream tells of any growth, so
// thousands of idle consumers need not ask.
func (l *consumer) toldPartitions() (most int) {
	for _, n := range l.allLanes() {
		n.mu.Lock()
		if n.session != nil {
			most = max(most, int(n.session.partitions.Load()))
		}
		n.mu.Unlock()
	}
	return most
}

func (l *consumer) closeLanes() {
	var all sync.WaitGroup
	for _, n := range l.allLanes() {
		all.Go(n.close)
	}
	all.Wait()
}

// drain waits for the handlers, and ends their contexts if that takes too long.
func (l *consumer) drain(cancel context.CancelFunc) {
	done := make(chan struct{})
	go func() {
		l.workers.Wait()
		close(done)
	}()
	select {
	case <-done:
	case <-l.c.opts.Clock.After(l.o.DrainTimeout):
		cancel()
		<-done
	}
}

// worthWaiting reports whether a receive may succeed later without anybody changing this program.
func worthWaiting(e *code.Error) bool {
	if errors.Is(e.Cause, ErrTokenRefused) {
		return false
	}
	switch e.Code.Info().Class {
	case code.ClassTransient, code.ClassRenegotiate:
		return e.Code != code.ShuttingDown || e.Cause != nil // else: this client was closed
	}
	// A sound replica may come back, and a host with a wrong clock gives its groups away.
	return e.Code == code.Divergent || e.Code == code.ClockSkew || e.IsUnreadable()
}

func (l *consumer) worker(ctx context.Context, i int) {
	for !l.hasStopped() {
		j := l.backlog.pop()
		if j == nil {
			return
		}
		if l.hasStopped() { // The message has overtaken the stop of the backlog.
			l.giveBackNow(append(l.backlog.takeFollowers(j), j))
			return
		}
		l.work(ctx, i, j)
	}
}

func (l *consumer) hasStopped() bool {
	select {
	case <-l.stopped:
		return true
	case <-l.callerDone:
		return true
	default:
		return false
	}
}

// work handles one job as worker i. If the handler ends the goroutine with runtime.Goexit, a new worker takes over.
func (l *consumer) work(ctx context.Context, i int, j *job) {
	returned := false
	defer func() {
		l.pace.end(i)
		if !j.lingers {
			j.lane.free(j)
		}
		if !returned {
			l.workers.Go(func() { l.worker(ctx, i) })
		}
	}()
	l.pace.begin(i)
	l.handle(ctx, j)
	returned = true
}

// releaseQueued gives back what no handler will see.
func (l *consumer) releaseQueued(calls *sync.WaitGroup) {
	js := l.backlog.rest()
	for _, j := range js {
		l.leases.drop(j)
	}
	l.release(js, calls)
}

// giveBack releases messages that no handler will see, and frees their room in the window.
func (l *consumer) giveBack(js []*job, calls *sync.WaitGroup) {
	for _, j := range js {
		l.leases.drop(j)
		j.lane.free(j)
	}
	l.release(js, calls)
}

// minReleaseTime lets a release reach a busy home even if DrainTimeout is short.
const minReleaseTime = 3 * time.Second

func (l *consumer) releaseTime() time.Duration { return max(l.o.DrainTimeout, minReleaseTime) }

// release gives messages back without counting, all of a lane together and at most for releaseTime.
// A message that cannot be released by then comes again when its lease runs out.
func (l *consumer) release(js []*job, calls *sync.WaitGroup) {
	queued := map[*lane][]*job{}
	for _, j := range js {
		queued[j.lane] = append(queued[j.lane], j)
	}
	for n, js := range queued {
		calls.Go(func() {
			ctx, cancel := context.WithTimeout(context.Background(), l.releaseTime())
			defer cancel()
			for some := range slices.Chunk(js, maxReceipts) {
				rs, _ := n.settle(ctx, refunding(), receiptsOf(some))
				l.settled("release", some, rs)
			}
		})
	}
}

func receiptsOf(js []*job) []string {
	out := make([]string, len(js))
	for i, j := range js {
		out[i] = j.Receipt
	}
	return out
}
