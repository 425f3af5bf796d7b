package engine

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lni/dragonboat/v4"
	"github.com/lni/dragonboat/v4/statemachine"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// errHandedOver is the cause of a proposal that is refused during a transfer of leadership.
var errHandedOver = errors.New("the shard is handed over to another leader")

// Pending is a proposal in flight. Wait must be called once, by one goroutine.
type Pending struct {
	shard    uint64
	request  *dragonboat.RequestState
	deadline time.Time
	stalled  <-chan struct{}
}

// deadlineGrace is how long after its deadline a proposal may still be answered. Dragonboat checks deadlines only every
// few ticks, and not at all while it waits for a disk.
const deadlineGrace = time.Second

// ProposeAsync queues a command at this host's replica of a shard, and does not wait. Raft forwards the command to the
// leader. An error is a *code.Error with EffectNone: the command never takes effect.
func (e *Engine) ProposeAsync(shard uint64, cmd []byte, timeout time.Duration) (*Pending, error) {
	r, err := e.using(shard)
	if err = cmp.Or(err, e.stall.refusal()); err != nil {
		return nil, err
	}
	if timeout < e.shortest() {
		return nil, code.New(code.DeadlineExceeded, "%v is too short for a proposal", timeout)
	}
	if !e.gate.enter() {
		return nil, task.ShuttingDown()
	}
	defer e.gate.leave()
	var request *dragonboat.RequestState
	if !e.blocks.propose(shard, func() { request, err = e.nodeHost.Propose(r.session, cmd, e.RoundTimeout(timeout)) }) {
		return nil, NoLeader(shard, errHandedOver)
	}
	if err != nil {
		return nil, notProposed(shard, err)
	}
	deadline := time.Now().Add(timeout + deadlineGrace)
	return &Pending{shard: shard, request: request, deadline: deadline, stalled: e.stall.done()}, nil
}

// Wait returns the command's outcome:
//
//   - a result, which may be a refusal, if it was applied on this host;
//   - a *code.Error with EffectNone if it will never take effect;
//   - a *code.Error with EffectMaybe if that cannot be told: the time ran out, ctx ended, the replica stopped, or
//     the entry was skipped because the replica installed a state that already contained it.
//
// It returns within a second of the proposal's deadline, and at once when ctx ends or the host stalls.
func (p *Pending) Wait(ctx context.Context) (queue.Result, error) {
	raw, err := p.wait(ctx)
	if err != nil {
		return queue.Result{}, err
	}
	if raw.Value == 0 {
		return queue.Result{}, outcomeUnknown(p.shard, errors.New("the entry was covered by an install"))
	}
	result, err := queue.DecodeResult(raw.Data)
	if err != nil {
		return queue.Result{}, &code.Error{
			Code: code.Internal, Effect: code.EffectMaybe, Text: "the result cannot be decoded", Cause: err,
		}
	}
	if result.Code == 0 {
		return queue.Result{}, outcomeUnknown(p.shard, errors.New("the entry was covered by an install"))
	}
	return result, nil
}

func (p *Pending) wait(ctx context.Context) (statemachine.Result, error) {
	select {
	case r := <-p.request.AppliedC():
		return p.done(r)
	default:
	}
	timer := time.NewTimer(time.Until(p.deadline))
	defer timer.Stop()
	select {
	case r := <-p.request.AppliedC():
		return p.done(r)
	case <-ctx.Done():
		return statemachine.Result{}, outcomeUnknown(p.shard, ctx.Err())
	case <-p.stalled:
		return statemachine.Result{}, outcomeUnknown(p.shard, errStalled)
	case <-timer.C:
		return statemachine.Result{}, outcomeUnknown(p.shard, dragonboat.ErrTimeout)
	}
}

// done converts dragonboat's answer into a result or a *code.Error, and returns the request to dragonboat's pool. A
// request that is never answered is left to the garbage collector.
func (p *Pending) done(r dragonboat.RequestResult) (statemachine.Result, error) {
	defer p.request.Release()
	switch {
	case r.Completed():
		return r.GetResult(), nil
	case r.Dropped():
		return statemachine.Result{}, notProposed(p.shard, dragonboat.ErrShardNotReady)
	case r.Timeout():
		return statemachine.Result{}, outcomeUnknown(p.shard, dragonboat.ErrTimeout)
	case r.Terminated():
		return statemachine.Result{}, outcomeUnknown(p.shard, errors.New("the replica was stopped"))
	default:
		return statemachine.Result{}, outcomeUnknown(p.shard, errors.New("the proposal was aborted"))
	}
}

// Propose is ProposeAsync and Wait. Without a deadline in ctx, it uses the host's ProposeTimeout.
func (e *Engine) Propose(ctx context.Context, shard uint64, cmd []byte) (queue.Result, error) {
	timeout, err := e.timeout(ctx, shard)
	if err != nil {
		return queue.Result{}, err
	}
	p, err := e.ProposeAsync(shard, cmd, timeout)
	if err != nil {
		return queue.Result{}, err
	}
	return p.Wait(ctx)
}

// ReadIndex asks again after readAttempt, because dragonboat sends a read request to the leader only once. If that host
// has just died, or the connection breaks, no answer comes. After readsAtFirst attempts the pauses double, so that few
// requests are in flight however long the wait is.
const (
	readAttempt  = 300 * time.Millisecond
	readsAtFirst = 4
)

// ReadIndex is a read barrier. It returns nil once a quorum has confirmed that this host's replica has applied
// everything that was committed before the call. It asks again when an answer is late, and takes the first answer that
// comes. Its errors are *code.Error with EffectNone.
func (e *Engine) ReadIndex(ctx context.Context, shard uint64) error {
	_, err := e.using(shard)
	if err = cmp.Or(err, e.stall.refusal()); err != nil {
		return err
	}
	timeout, err := e.timeout(ctx, shard)
	if err != nil {
		return err
	}
	deadline := time.Now().Add(timeout)
	late, over := make(chan dragonboat.RequestResult), make(chan struct{})
	defer close(over)
	for n, wait := 1, readAttempt; ; n++ {
		left := time.Until(deadline)
		if left <= 0 {
			return NoLeader(shard, dragonboat.ErrTimeout)
		}
		if n > readsAtFirst {
			wait *= 2
		}
		request, err := e.RequestRead(shard, left)
		if err != nil {
			return err
		}
		timer := time.NewTimer(min(wait, left))
		select {
		case r := <-request.AppliedC():
			timer.Stop()
			request.Release()
			if !r.Timeout() {
				return readOutcome(shard, r)
			}
		case r := <-late:
			timer.Stop()
			go forwardResult(request, late, over)
			if !r.Timeout() {
				return readOutcome(shard, r)
			}
		case <-ctx.Done():
			timer.Stop()
			return NoLeader(shard, ctx.Err())
		case <-e.stall.done():
			timer.Stop()
			return stalledRefusal()
		case <-timer.C:
			go forwardResult(request, late, over)
		}
	}
}

// RequestRead queues one ReadIndex request, and does not wait for the answer.
func (e *Engine) RequestRead(shard uint64, timeout time.Duration) (*dragonboat.RequestState, error) {
	if !e.gate.enter() {
		return nil, task.ShuttingDown()
	}
	defer e.gate.leave()
	request, err := e.nodeHost.ReadIndex(shard, e.RoundTimeout(timeout))
	if err != nil {
		return nil, notProposed(shard, err)
	}
	return request, nil
}

// forwardResult sends the late answer of an earlier attempt to the ReadIndex call that made it, unless that call is
// over.
func forwardResult(request *dragonboat.RequestState, late chan<- dragonboat.RequestResult, over <-chan struct{}) {
	select {
	case r := <-request.AppliedC():
		request.Release()
		select {
		case late <- r:
		case <-over:
		}
	case <-over:
	}
}

func readOutcome(shard uint64, r dragonboat.RequestResult) error {
	switch {
	case r.Completed():
		return nil
	case r.Terminated():
		return notProposed(shard, dragonboat.ErrShardClosed)
	default:
		return NoLeader(shard, dragonboat.ErrShardNotReady)
	}
}

// timeout returns the time left until ctx's deadline, or the default.
func (e *Engine) timeout(ctx context.Context, shard uint64) (time.Duration, error) {
	if err := ctx.Err(); err != nil {
		return 0, &code.Error{Code: code.DeadlineExceeded, Effect: code.EffectNone, Cause: err}
	}
	deadline, ok := ctx.Deadline()
	if !ok {
		return e.ProposeTimeout, nil
	}
	left := time.Until(deadline)
	if left < e.shortest() {
		// If the shard has no leader, the caller has probably spent its time on earlier attempts that failed for that
		// reason. The error then names the missing leader, and not the deadline.
		if leader, _ := e.OwnLeader(shard); leader == 0 {
			return 0, NoLeader(shard, nil)
		}
		return 0, code.New(code.DeadlineExceeded, "%v are too short to ask the shard's replicas",
			left.Round(time.Millisecond))
	}
	return left, nil
}

// shortest returns the shortest timeout with which a proposal or a read is attempted.
func (e *Engine) shortest() time.Duration { return min(2*e.RTT, 100*time.Millisecond) }

// RoundTimeout raises a timeout to the two ticks that dragonboat needs at least. The caller still gives up at its own
// timeout.
func (e *Engine) RoundTimeout(timeout time.Duration) time.Duration { return max(timeout, 2*e.RTT) }

// notProposed converts an error that dragonboat returns before it has queued the request into a *code.Error with
// EffectNone.
func notProposed(shard uint64, err error) *code.Error {
	e := &code.Error{
		Code: code.Unavailable, Effect: code.EffectNone, Text: fmt.Sprintf("shard %d: %v", shard, err), Cause: err,
	}
	switch {
	case errors.Is(err, dragonboat.ErrShardNotReady), errors.Is(err, dragonboat.ErrShardNotInitialized):
		return NoLeader(shard, err)
	case errors.Is(err, dragonboat.ErrShardNotFound), errors.Is(err, dragonboat.ErrInvalidOperation),
		errors.Is(err, dragonboat.ErrShardClosed):
		return NotReplica(shard)
	case errors.Is(err, dragonboat.ErrSystemBusy):
		e.Code, e.Text = code.Backpressure, code.Backpressure.Info().Text
		e.RetryAfterMs = 20
	case errors.Is(err, dragonboat.ErrPayloadTooBig):
		e.Code, e.Text = code.TooLarge, code.TooLarge.Info().Text
	case errors.Is(err, dragonboat.ErrTimeoutTooSmall):
		e.Code, e.Text = code.DeadlineExceeded, code.DeadlineExceeded.Info().Text
	case errors.Is(err, dragonboat.ErrClosed):
		e.Code, e.Text = code.ShuttingDown, code.ShuttingDown.Info().Text
	}
	return e
}

// NoLeader returns NO_LEADER with EffectNone. cause may be nil.
func NoLeader(shard uint64, cause error) *code.Error {
	name := fmt.Sprint("shard ", shard)
	if shard == catalog.ShardID {
		name = "the catalog"
	}
	return &code.Error{
		Code: code.NoLeader, Effect: code.EffectNone, RetryAfterMs: 100, Cause: cause,
		Text: name + " has no leader that this host can reach: repeat after a pause",
	}
}

// NotReplica returns NOT_REPLICA, for a shard of which no suitable replica runs on this host.
func NotReplica(shard uint64) *code.Error {
	return code.New(code.NotReplica, "this host holds no replica of shard %d", shard)
}

func outcomeUnknown(shard uint64, cause error) *code.Error {
	return code.Maybe(code.QuorumLost, cause,
		"shard %d: the outcome is unknown: repeat with the same producer id and seq, or read", shard)
}
