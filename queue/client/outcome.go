package client

import (
	"context"
	"errors"
	"strings"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/queue/client/internal/failure"
	"github.com/tierq/tierq/queue/code"
)

// handle runs the handler and settles the message by what it returned. ctx ends when the client interrupts handlers.
func (l *consumer) handle(ctx context.Context, j *job) {
	hctx, cancel := context.WithCancel(ctx)
	defer cancel()
	if !l.leases.begin(j, cancel) || j.batch.hasFailed() {
		// Its lease was lost while it waited, or an earlier ack of its key batch has failed, so it comes again.
		l.forget(j)
		return
	}
	var end *settling
	returned := false
	defer func() {
		if !returned {
			end = l.failing(l.crashed("handler", j, recover()))
		}
		cancel()
		l.conclude(ctx, j, end)
	}()
	if !j.finished {
		end = l.outcomeOf(ctx, l.h(hctx, j.Delivery))
	}
	returned = true
}

// forget ends a message whose lease is probably over. The home is told all the same, because the message counts in the
// stream's window. A home refuses this release if the lease has run out.
func (l *consumer) forget(j *job) {
	l.leases.drop(j)
	call, cancel := context.WithTimeout(context.Background(), l.o.AckTimeout)
	defer cancel()
	_, _ = j.lane.settle(call, &settling{kind: "release", unsent: true}, []string{j.Receipt})
	l.giveBackNow(l.backlog.pass(j, false, l.c.opts.Clock.Now()))
}

// conclude settles a message whose handler has ended. A nil end is an ack.
func (l *consumer) conclude(ctx context.Context, j *job, end *settling) {
	switch {
	case end == nil:
		l.leases.drop(j)
		j.lane.acks.add(j)
	case end == abandoning:
		l.linger(j, func() { l.abandon(ctx, j) })
	case end.excusable && l.o.StopGrace > 0:
		l.linger(j, func() { l.settle(j, l.unlessStopped(end)) })
	default:
		l.settle(j, end)
	}
}

// linger settles j in a goroutine, so that a settle which must wait holds up no handler. A drain waits for it.
func (l *consumer) linger(j *job, settle func()) {
	j.lingers = true
	l.workers.Go(func() {
		settle()
		j.lane.free(j)
	})
}

// unlessStopped waits for StopGrace and returns nack, or returns a release as soon as the consumer stops.
func (l *consumer) unlessStopped(nack *settling) *settling {
	select {
	case <-time.After(l.o.StopGrace):
		return nack
	case <-l.stopped:
		return refunding()
	}
}

// interrupted reports whether the consumer's own stop may have caused a handler's error. Any error counts once the
// handlers' context has ended, because many libraries do not wrap the context's error. Before that, a handler may have
// used the context that has stopped the consumer.
func (l *consumer) interrupted(handlers context.Context, err error) bool {
	return handlers.Err() != nil || l.hasStopped() && errors.Is(err, context.Canceled)
}

// outcomeOf returns how a handler's result settles its message; nil is an ack. The methods of err may panic too.
func (l *consumer) outcomeOf(handlers context.Context, err error) *settling {
	if err == nil {
		return nil
	}
	var reject *Reject
	var after *NackAfter
	var hold *Hold
	var unhandled *Unhandled
	switch {
	case errors.As(err, &hold):
		return hold.settling()
	case errors.As(err, &unhandled):
		return unhandled.settling()
	case errors.Is(err, ErrRelease) && l.hasStopped():
		return refunding()
	case errors.Is(err, ErrRelease):
		return releasing()
	case errors.Is(err, ErrAbandon):
		return abandoning
	case errors.As(err, &reject):
		return Failure{failure.Line(reject.Reason), detailOf(err, l.h)}.settling("reject", 0)
	case errors.As(err, &after):
		return l.nacking(err, after.Delay)
	case l.interrupted(handlers, err):
		return refunding()
	}
	return l.failing(err)
}

// failing is the nack for an error that asks for nothing else.
func (l *consumer) failing(err error) *settling {
	s := l.nacking(err, -1)
	s.excusable = true
	return s
}

// nacking is the nack for err, as the policy of the job's kind changes it. A delay below 0 is the group's backoff.
func (l *consumer) nacking(err error, delay time.Duration) *settling {
	f := Failure{failure.Reason(err), detailOf(err, l.h)}
	if retry, ok := errors.AsType[*failure.Retry](err); ok && retry.Last {
		return f.settling("reject", 0)
	} else if ok && delay < 0 {
		delay = retry.Delay
	}
	return f.settling("nack", delay)
}

var (
	// acrossHomes lets the work of a handler count after its home has crashed.
	acrossHomes = AckOptions{AcrossHomes: true}
	// howeverLate lets a handler's success count whenever it comes.
	howeverLate = AckOptions{Late: true}
	// abandoning stands for ErrAbandon, and is never sent.
	abandoning = new(settling)
)

// releasing is a release that is repeated while its outcome is unknown: a lease that ran out would cost an attempt.
func releasing() *settling { return &settling{kind: "release", insists: true} }

// refunding is releasing for a message that has not had its chance, and so gets its rate tokens back.
func refunding() *settling { return &settling{kind: "release", insists: true, unsent: true} }

// maxReasonBytes is what a host keeps of a reason. An older host refuses a longer one.
const maxReasonBytes = 255

// cutText returns the whole characters in the first bytes of s. Protobuf cannot carry a text that is not UTF-8.
func cutText(s string, bytes int) string { return strings.ToValidUTF8(s[:min(len(s), bytes)], "") }

// settle ends a message that is not acked. It ignores the consumer's end: what was finished is reported. The later
// messages of the key go back first, so that no other consumer gets the key while this consumer holds a part of it.
func (l *consumer) settle(j *job, s *settling) {
	l.leases.drop(j)
	if j.ordered {
		l.giveBackNow(l.backlog.takeFollowers(j))
	}
	if !j.batch.confirmed() { // An earlier message comes again, so j must too.
		s = releasing()
	}
	held := l.takeHeld(j, s.hold) // They go back after the hold is in force.
	ctx, cancel := context.WithTimeout(context.Background(), l.o.AckTimeout)
	defer cancel()
	settle := l.settleWithinLimit
	if s.hold != ScopeMessage {
		settle = l.settleHold
	}
	s.ack, s.insists = acrossHomes, true // A home counts the failure of one lease once.
	rs := settle(ctx, j, s)
	if len(rs) == 1 && rs[0].Warning != "" {
		l.warn("the host has changed a delay or a hold", j, zap.String("change", rs[0].Warning))
	}
	held = append(held, l.takeHeld(j, s.hold)...)
	l.giveBackNow(append(held, l.backlog.pass(j, false, l.c.opts.Clock.Now())...))
	l.settled(s.kind, []*job{j}, rs)
}

// surelyAllowed is the delay of a nack that every queue and every version of a host allows.
const surelyAllowed = 12 * time.Hour

// settleWithinLimit settles one message. It shortens a delay that an older host refuses: first to the queue's longest
// delay, and then to what every host takes.
func (l *consumer) settleWithinLimit(ctx context.Context, j *job, s *settling) []Settled {
	try := func(delay time.Duration) (rs []Settled, tooLong bool) {
		one := *s
		one.delay = delay
		rs, _ = j.lane.settle(ctx, &one, []string{j.Receipt})
		return rs, delay > surelyAllowed && len(rs) == 1 && rs[0].Err != nil && rs[0].Err.Code == code.InvalidArgument
	}
	delay := s.delay
	rs, tooLong := try(delay)
	if !tooLong {
		return rs
	}
	q, _ := l.c.DescribeQueue(ctx, l.queue)
	longest := time.Duration(q.GetOptions().GetMaxDelayMs()) * time.Millisecond
	for _, limit := range []time.Duration{max(longest, surelyAllowed), surelyAllowed} {
		if tooLong && limit < delay {
			delay = limit
			rs, tooLong = try(delay)
		}
	}
	asker := map[string]string{"nack": "NackAfter", "release": "Hold"}[s.kind]
	l.warn("the delay of a "+asker+" was cut to the longest that the queue allows", j,
		zap.Stringer("asked", s.delay), zap.Stringer("delay", delay))
	return rs
}

// acked takes the answers to acks: each key goes on with its next message, or gives its later messages back.
func (l *consumer) acked(js []*job, rs []Settled) {
	if l.ordered {
		var later []*job
		now := l.c.opts.Clock.Now()
		for i, j := range js {
			if acked := i < len(rs) && rs[i].Err == nil && !j.ackedLate; j.passed {
				j.batch.answered(acked)
			} else {
				later = append(later, l.backlog.pass(j, acked, now)...)
			}
		}
		l.giveBackNow(later)
	}
	l.settled("ack", js, rs)
}

// giveBackNow is giveBack that waits for the answers.
func (l *consumer) giveBackNow(js []*job) {
	if len(js) == 0 {
		return
	}
	var calls sync.WaitGroup
	l.giveBack(js, &calls)
	calls.Wait()
}

// settled tells the program of the answers to one call. All failures of the call make one warning.
func (l *consumer) settled(kind string, js []*job, rs []Settled) {
	first, failed := 0, 0
	for i := range min(len(js), len(rs)) {
		if rs[i].Err != nil {
			if failed++; failed == 1 {
				first = i
			}
		}
	}
	if failed > 0 && (l.o.OnSettled == nil || l.c.hasLogger()) {
		l.warn("a settle failed, so its messages may be redelivered", js[first],
			zap.String("settle", kind), zap.Int("messages", failed), zap.String("error", rs[first].Err.Error()))
	}
	if l.o.OnSettled != nil {
		l.notifySettled(js, rs)
	}
}
