package partition

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/node/internal/admission"
	"github.com/tierq/tierq/node/internal/coalesce"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// Limits of the batcher. A batch goes out at once when nothing is in flight; while the pipeline is full the next one
// fills (group commit without a timer).
const (
	// pipelineDepth bounds the proposals of one shard that are in flight.
	pipelineDepth = 4
	// batchMessages bounds the messages of one proposal.
	batchMessages = 4096
	// queuedBytes bounds what waits for its turn in one shard; beyond it a publish is refused with BACKPRESSURE.
	queuedBytes = 64 << 20
	// fillBytes and fillMessages are what a further proposal must carry while others are in flight: below that it
	// waits for one of them and fills, so that many small publishes share a commit.
	fillBytes    = 256 << 10
	fillMessages = 512
	// messageOverhead is what a message costs in a command beside its body, headers and key.
	messageOverhead = 64
)

// proposeFunc queues a command for Raft without blocking, keeps the order of its calls, and calls done exactly once,
// later and from another goroutine: with a result and the number of disks that hold the bodies (G1), or with a
// *code.Error whose Effect tells whether it may still be applied. cmd is not read after done was called with a result.
type proposeFunc func(cmd []byte, timeout time.Duration, done func(res queue.Result, copies int, err error))

// batcher joins the publishes of one shard at its leader's host into proposals. Safe for concurrent use.
//
// Invariants: (1) publishes leave in arrival order; (2) a publish is in exactly one proposal, and is never proposed
// twice (a publish without a producer must not be, and one with a producer is repeated by its client under the same
// seq); (3) at most pipelineDepth proposals of one term are in flight; (4) a proposal carries at most 1 MiB of messages
// or one publish.
//
// After a change of leader, new batches do not wait for the proposals in flight. The engine may have dropped those
// proposals, and reports that only after 5 s.
type batcher struct {
	propose proposeFunc
	now     func() host.ShardTime
	timeout time.Duration
	metrics *Metrics
	// mayPropose, if set, is asked under mu before each proposal. Its error refuses the proposal's publishes.
	mayPropose func() error

	mu       sync.Mutex
	waiting  []*pendingPublish
	bytes    int
	messages int
	inFlight int    // proposals since the last change of leader
	former   int    // earlier proposals that have no outcome yet
	changes  uint64 // of the leader
	closed   bool
	paused   pause
	refused  []refusedBatch
	crowd    crowd
}

type pendingPublish struct {
	publish queue.Publish
	delays  []time.Duration // per message, nil: none; made absolute with the proposal's stamp
	ttls    []time.Duration
	size    int
	// done is called once, without the batcher's lock, and must not block.
	done func(publishOutcome)
	// A publish that nobody waits for is dropped at its turn if its stream has ended or its deadline has passed.
	stream   context.Context
	deadline time.Time
}

// lapsed returns why a publish must not be proposed any more, or nil.
func (pp *pendingPublish) lapsed(now time.Time) error {
	switch {
	case pp.stream == nil:
		return nil
	case now.After(pp.deadline):
		return context.DeadlineExceeded
	}
	return pp.stream.Err()
}

func withdrawn(cause error) error {
	return &code.Error{Code: code.DeadlineExceeded, Effect: code.EffectNone, Cause: cause}
}

type publishOutcome struct {
	result queue.PublishResult
	index  queue.Index
	copies int
	err    error
}

func newBatcher(propose proposeFunc, now func() host.ShardTime, timeout time.Duration, m *Metrics) *batcher {
	return &batcher{propose: propose, now: now, timeout: timeout, metrics: m}
}

// follow makes the batcher keep a host's beat. It must be called before the first publish.
func (b *batcher) follow(host *coalesce.Beat) {
	b.crowd.beat = host
	b.crowd.onBeat = func() {
		b.mu.Lock()
		b.crowd.armed.Store(false)
		b.pumpAndUnlock()
	}
}

// Publish waits until the publish is applied, refused, or ctx ends. On ctx's end the outcome is unknown if it was
// proposed (code.QuorumLost, Maybe), else it is withdrawn and had no effect.
//
// queued, if not nil, is called once the publish has its place in the order.
func (b *batcher) Publish(ctx context.Context, p queue.Publish, delays, ttls []time.Duration, queued func()) publishOutcome {
	done := make(chan publishOutcome, 1)
	pp := &pendingPublish{publish: p, delays: delays, ttls: ttls, done: func(out publishOutcome) { done <- out }}
	if err := b.add(pp); err != nil {
		return publishOutcome{err: err}
	}
	if queued != nil {
		queued()
	}
	select {
	case out := <-done:
		return out
	case <-ctx.Done():
		if b.withdraw(pp) {
			return publishOutcome{err: withdrawn(ctx.Err())}
		}
		// Raft still holds the messages. A caller that gives up must not get room for more.
		release := admission.Retain(ctx)
		go func() { <-done; release() }()
		return publishOutcome{err: code.Maybe(code.QuorumLost, ctx.Err(), "the publish was proposed but not confirmed in time: repeat it with the same producer id and seq")}
	}
}

// add gives a publish its place in the order, without waiting. After an error pp.done is not called.
func (b *batcher) add(pp *pendingPublish) error {
	pp.size = publishSize(&pp.publish)
	b.mu.Lock()
	switch {
	case b.closed:
		b.mu.Unlock()
		return code.New(code.NoLeader, "this host no longer leads the partition")
	case b.paused.over != nil:
		b.mu.Unlock()
		return errPaused
	case b.bytes+pp.size > queuedBytes && b.bytes > 0:
		b.mu.Unlock()
		return &code.Error{Code: code.Backpressure, Effect: code.EffectNone, RetryAfterMs: 50}
	}
	b.crowd.join(pp.publish.Producer, len(b.waiting) == 0)
	b.waiting = append(b.waiting, pp)
	b.bytes += pp.size
	b.messages += len(pp.publish.Messages)
	b.pumpAndUnlock()
	return nil
}

// leaderChanged lets publishes pass the proposals in flight. The engine may have dropped those, and would say so only
// at their deadline. An ordered producer keeps its order by its seqs.
func (b *batcher) leaderChanged() {
	b.mu.Lock()
	b.changes++
	b.former, b.inFlight = b.former+b.inFlight, 0
	b.pumpAndUnlock()
}

// withdraw removes a publish that has not been proposed.
func (b *batcher) withdraw(pp *pendingPublish) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	for i, w := range b.waiting {
		if w == pp {
			b.waiting = slices.Delete(b.waiting, i, i+1)
			b.bytes -= pp.size
			b.messages -= len(pp.publish.Messages)
			return true
		}
	}
	return false
}

// pumpAndUnlock sends batches while the pipeline has room. Proposals are handed over under mu, so they leave in order.
func (b *batcher) pumpAndUnlock() {
	for b.mayCutLocked() {
		if batch := b.dropLapsedLocked(b.takeLocked()); len(batch) > 0 {
			b.inFlight++
			b.sendLocked(batch)
		}
	}
	refused := b.refused
	b.refused = nil
	b.mu.Unlock()
	for _, r := range refused {
		fail(r.batch, r.err)
	}
}

// refusedBatch is answered once the batcher's lock is free.
type refusedBatch struct {
	batch []*pendingPublish
	err   error
}

func (b *batcher) refuseLocked(err error, batch ...*pendingPublish) {
	b.refused = append(b.refused, refusedBatch{batch, err})
}

func (b *batcher) dropLapsedLocked(batch []*pendingPublish) []*pendingPublish {
	now := time.Now()
	return slices.DeleteFunc(batch, func(pp *pendingPublish) bool {
		cause := pp.lapsed(now)
		if cause != nil {
			b.refuseLocked(withdrawn(cause), pp)
		}
		return cause != nil
	})
}

// mayCutLocked says whether the next batch goes out now: when nothing is in flight and no beat is awaited, or when it
// is full enough to be worth a commit of its own.
func (b *batcher) mayCutLocked() bool {
	if len(b.waiting) == 0 || b.closed || b.inFlight >= pipelineDepth {
		return false
	}
	return b.inFlight == 0 && !b.crowd.armed.Load() || b.bytes >= fillBytes || b.messages >= fillMessages
}

// takeLocked cuts the next batch from the front of the waiting publishes.
func (b *batcher) takeLocked() []*pendingPublish {
	n, size, messages := 0, 0, 0
	for n < len(b.waiting) {
		w := b.waiting[n]
		if n > 0 && (size+w.size > queue.MaxCommandMessageBytes || messages+len(w.publish.Messages) > batchMessages) {
			break
		}
		size += w.size
		messages += len(w.publish.Messages)
		n++
	}
	batch := make([]*pendingPublish, n)
	copy(batch, b.waiting)
	rest := copy(b.waiting, b.waiting[n:])
	clear(b.waiting[rest:])
	b.waiting = b.waiting[:rest]
	b.bytes -= size
	b.messages -= messages
	return batch
}

func (b *batcher) sendLocked(batch []*pendingPublish) {
	if b.mayPropose != nil {
		if err := b.mayPropose(); err != nil {
			b.inFlight--
			b.refuseLocked(err, batch...)
			return
		}
	}
	now := b.now()
	if now.Stamp == 0 {
		// This host's clock is refused: delays and times to live cannot be made absolute.
		b.inFlight--
		b.refuseLocked(&code.Error{Code: code.ClockSkew, Effect: code.EffectNone}, batch...)
		return
	}
	cmd := &queue.Enqueue{Stamp: now.Stamp, Publishes: make([]queue.Publish, len(batch))}
	for i, pp := range batch {
		pp.makeAbsolute(now)
		if cmd.Publishes[i] = pp.publish; now.InDoubt() && !now.OldLevel {
			cmd.Publishes[i].Latest = now.Latest
		}
	}
	buffer := commandBuffers.Get().(*[]byte)
	raw, err := queue.EncodeCommand((*buffer)[:0], cmd)
	if err != nil {
		b.inFlight--
		b.refuseLocked(code.New(code.Internal, "%v", err), batch...)
		return
	}
	b.metrics.batchMessages.Observe(float64(countMessages(batch)))
	started, changes := time.Now(), b.changes
	b.propose(raw, b.timeout, func(res queue.Result, copies int, err error) {
		b.metrics.commitSeconds.Observe(time.Since(started).Seconds())
		b.mu.Lock()
		if changes == b.changes {
			b.inFlight--
		} else {
			b.former--
		}
		if err == nil && cap(raw) <= maxPooledCommand {
			*buffer = raw
			commandBuffers.Put(buffer)
		}
		b.pumpAndUnlock()
		answer(batch, res, copies, err)
	})
}

func (pp *pendingPublish) makeAbsolute(now host.ShardTime) {
	for i := range pp.publish.Messages {
		m := &pp.publish.Messages[i]
		if pp.delays != nil && pp.delays[i] > 0 {
			m.VisibleAt = now.After(pp.delays[i])
		} else if !pp.publish.Whole { // A letter's due time is a stamp already.
			m.VisibleAt = now.At(m.VisibleAt)
		}
		if m.VisibleAt <= now.Stamp {
			m.VisibleAt = 0 // A due time that is past is due now, even if the shard's clock is behind.
		}
		if pp.ttls != nil && pp.ttls[i] > 0 {
			m.ExpiresAt = max(now.Latest, m.VisibleAt) + queue.Stamp(pp.ttls[i].Milliseconds())
		}
	}
}

// answer distributes a proposal's outcome.
func answer(batch []*pendingPublish, res queue.Result, copies int, err error) {
	if err != nil {
		fail(batch, err)
		return
	}
	if res.Code == code.OK && len(res.Publishes) == len(batch) {
		for i, pp := range batch {
			pp.done(publishOutcome{result: res.Publishes[i], index: res.Index, copies: copies})
		}
		return
	}
	// A refused command stored nothing; any other answer (skipped as applied before) says nothing about the outcome.
	if res.Code == code.OK || res.Code == code.Unknown {
		fail(batch, code.Maybe(code.QuorumLost, nil, "the outcome of the publish is unknown: repeat it with the same producer id and seq"))
		return
	}
	fail(batch, &code.Error{Code: res.Code, Effect: code.EffectNone, RetryAfterMs: RetryAfter(res.Code)})
}

func fail(batch []*pendingPublish, err error) {
	for _, pp := range batch {
		pp.done(publishOutcome{err: err})
	}
}

// Close refuses what waits and what comes; what is in flight is answered by its proposal.
func (b *batcher) Close() {
	b.mu.Lock()
	b.closed = true
	b.mu.Unlock()
	b.refuseWaiting(code.New(code.NoLeader, "this host no longer leads the partition"))
}

// refuseWaiting answers the publishes that have not been proposed with err, whose effect must be none.
func (b *batcher) refuseWaiting(err error) {
	b.mu.Lock()
	waiting := b.waiting
	b.waiting, b.bytes, b.messages = nil, 0, 0
	b.mu.Unlock()
	fail(waiting, err)
}

// commandBuffers is shared by all partitions, so an idle partition keeps no buffer.
var commandBuffers = sync.Pool{New: func() any { return new([]byte) }}

const maxPooledCommand = 2 << 20

func countMessages(batch []*pendingPublish) (n int) {
	for _, pp := range batch {
		n += len(pp.publish.Messages)
	}
	return n
}

func publishSize(p *queue.Publish) int {
	n := messageOverhead
	for i := range p.Messages {
		n += messageSize(&p.Messages[i])
	}
	return n
}

func messageSize(m *queue.Message) int {
	n := messageOverhead + len(m.Body) + len(m.Key) + len(m.DedupID) + len(m.Origin) + len(m.History)
	for _, h := range m.Headers {
		n += len(h.Name) + len(h.Value)
	}
	return n
}
