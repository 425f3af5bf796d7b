package movetask

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/internal/apierror"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

const (
	// maxAge is when a task fails that has not ended.
	maxAge = 36 * time.Hour
	// stepTimeout bounds the receives and publishes of one step, well within their lease.
	stepTimeout = 4 * time.Second
	// idlePause follows a step that has moved nothing.
	idlePause = 500 * time.Millisecond
	// lookAhead is how many messages a step searches for an old one, if newer ones come first.
	lookAhead = 200
	// doubtPatience bounds how long the end of a task waits for messages in doubt.
	doubtPatience = time.Minute
)

// run drives one task on this host. Only progress, cancel and stop are for other goroutines.
type run struct {
	Options
	task   catalog.Task // as it was when the run began
	source sourceQueue

	progress  atomic.Pointer[catalog.TaskProgress]
	cancelled chan struct{}
	cancel    func() // closes cancelled
	stop      context.CancelFunc

	moved  uint64
	pace   pace
	window int // the most messages of the next step; one after a refusal, so that a batch is never the cause
	doubt  doubt
}

// doubt stands for messages that may be in their destination and still in the source. They come first when their leases
// have ended. A task ends only when they are moved. Their acks may have been missed by the count.
type doubt struct {
	messages int
	back     time.Time // when the leases have ended
}

func newRun(o Options, source catalog.Queue, task catalog.Task, inherited bool) *run {
	r := &run{
		Options: o, task: task, source: sourceQueue{o.Services, source}, cancelled: make(chan struct{}),
		moved: task.Moved, pace: newPace(cmp.Or(task.Rate, catalog.MaxTaskRate), time.Now()),
	}
	r.cancel = sync.OnceFunc(func() { close(r.cancelled) })
	r.window = r.pace.burst()
	if inherited {
		r.doubt = doubt{r.pace.burst(), time.Now().Add(stepTimeout + lease)}
	}
	r.progress.Store(&task.TaskProgress)
	return r
}

// run moves messages until the task ends, and records the end. It returns early if ctx ends.
func (r *run) run(ctx context.Context) {
	err := r.work(ctx)
	r.clearDoubt(ctx)
	end := *r.progress.Load()
	end.State, end.Moved = catalog.TaskCompleted, r.moved // The catalog knows whether that is a cancel.
	if f, ok := errors.AsType[failure](err); ok {
		end.State, end.Failure = catalog.TaskFailed, string(f)
	}
	for ctx.Err() == nil {
		if _, err := r.Member.Change(ctx, &catalog.ReportTasks{Reports: []catalog.TaskProgress{end}}); err == nil {
			return
		}
		sleep(ctx, idlePause, nil)
	}
}

// work takes steps until the task is complete or cancelled, or ctx ends. It returns a failure, or nil.
func (r *run) work(ctx context.Context) error {
	next := r.pace.next()
	for sleep(ctx, time.Until(next), r.cancelled) {
		if now, err := r.Now(); err == nil && uint64(now) > r.task.StartedMs+uint64(maxAge.Milliseconds()) {
			return failure(FailureTimeLimit)
		}
		before := r.moved
		finished, err := r.step(ctx, r.window)
		if _, ends := errors.AsType[failure](err); ends || finished {
			return err
		}
		if err != nil && ctx.Err() == nil && r.Member.Held(r.source.queue) == nil {
			r.OnFailure(ctx, r.source.queue.Name, err)
		}
		if next = r.pace.next(); r.moved == before {
			next = time.Now().Add(idlePause)
		}
	}
	return nil
}

// clearDoubt moves the messages in doubt, so that a cancel or a failure leaves none in both queues.
func (r *run) clearDoubt(ctx context.Context) {
	if r.doubt.messages > 0 {
		r.outlastHold(ctx, r.source.queue)
	}
	ctx, cancel := context.WithTimeout(ctx, doubtPatience)
	defer cancel()
	for pause := time.Duration(0); r.doubt.messages > 0; pause = idlePause {
		if !sleep(ctx, max(time.Until(r.doubt.back), time.Until(r.pace.next()), pause), nil) {
			return
		}
		finished, err := r.step(ctx, min(r.window, r.doubt.messages))
		if _, ends := errors.AsType[failure](err); ends || finished {
			return
		}
	}
}

// step moves as many messages as the rate allows, up to most, and says whether the source has none left.
//
// After a refusal, the next step moves only one message, because the batch may have been too large.
func (r *run) step(ctx context.Context, most int) (finished bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	if r.task.Destination != "" {
		if _, err := r.destination(ctx, r.task.Destination); err != nil {
			return false, err
		}
	}
	if r.Member.Held(r.source.queue) != nil {
		return false, nil
	}
	began := time.Now()
	letters, err := r.take(ctx, max(min(most, r.pace.allowed(began)), 1))
	if err != nil {
		return false, err
	}
	if err := r.move(ctx, letters); err != nil {
		r.window = 1
		return false, err
	}
	r.window = min(2*r.window, r.pace.burst())
	switch finished, err = r.count(ctx); {
	case err != nil:
	case finished, !began.Before(r.doubt.back) && len(letters) == 0:
		r.doubt = doubt{}
	case !began.Before(r.doubt.back):
		r.doubt.messages = max(r.doubt.messages-len(letters), 0)
	}
	return finished, err
}

// take leases up to most of the messages that the source held at the start. Newer messages go back at once.
func (r *run) take(ctx context.Context, most int) ([]*tierqv1.Message, error) {
	got, err := r.source.receive(ctx, most)
	if len(got) > 0 && !slices.ContainsFunc(got, r.isOld) {
		more, _ := r.source.receive(ctx, lookAhead) // The next step meets a fault that lasts.
		got = append(got, more...)
	}
	var letters, rest []*tierqv1.Message
	for _, m := range got {
		if r.isOld(m) && len(letters) < most {
			letters = append(letters, m)
		} else {
			rest = append(rest, m)
		}
	}
	r.source.release(ctx, rest, false)
	return letters, err
}

func (r *run) isOld(m *tierqv1.Message) bool {
	p := int(m.GetPartition())
	return p < len(r.task.Ends) && m.GetAddress() <= r.task.Ends[p]
}

// move publishes letters, acks those that are stored, and releases the others.
func (r *run) move(ctx context.Context, letters []*tierqv1.Message) error {
	batches, failed := r.split(ctx, letters)
	errs := make([]error, len(batches))
	var publishes sync.WaitGroup
	for i, b := range batches {
		publishes.Go(func() { errs[i] = r.publish(ctx, b) })
	}
	publishes.Wait()
	var stored []*tierqv1.Message
	unsure := false
	for i, b := range batches {
		if errs[i] == nil {
			stored = append(stored, b.letters...)
		} else if _, ends := errors.AsType[failure](errs[i]); !ends && apierror.Of(errs[i]).Effect != code.EffectNone {
			unsure = true
		}
	}
	open, err := r.ack(ctx, stored)
	r.moved += uint64(len(stored) - len(open))
	r.pace.spend(len(stored))
	if unsure || len(open) > 0 {
		r.doubt = doubt{max(r.doubt.messages, len(letters)), time.Now().Add(lease)}
	}
	rest := slices.DeleteFunc(slices.Clone(letters),
		func(m *tierqv1.Message) bool { return slices.Contains(stored, m) })
	r.source.release(ctx, append(rest, open...), false)
	// A passing fault goes before a failure, so that the messages in front of the failing one are moved first.
	return cmp.Or(err, cmp.Or(errs...), failed)
}

// ack finishes the letters that are stored, unless a backup holds them. It returns the others, with the reason.
func (r *run) ack(ctx context.Context, stored []*tierqv1.Message) (open []*tierqv1.Message, _ error) {
	if len(stored) == 0 {
		return nil, nil
	}
	asking, cancel := context.WithTimeout(context.WithoutCancel(ctx), settleTimeout)
	defer cancel()
	if err := r.Member.MayLeave(asking, r.source.queue); err != nil {
		return stored, err
	}
	return r.source.ack(ctx, stored)
}

// count notes the progress, and says whether the source has nothing left to move. While messages are in doubt, each ack
// of the source's group counts as a move.
//
// The count may then include acks by other consumers.
func (r *run) count(ctx context.Context) (finished bool, _ error) {
	acked, finished, err := r.source.look(ctx, r.task.Ends)
	if err != nil {
		return false, err
	}
	p := *r.progress.Load()
	if r.doubt.messages > 0 && acked > p.Acked {
		r.moved = max(r.moved, min(p.Moved+acked-p.Acked, r.task.ToMove))
	}
	p.Moved, p.Acked = r.moved, acked
	r.progress.Store(&p)
	return finished, nil
}

// sleep waits for d, and returns false if ctx has ended or stop is closed.
func sleep(ctx context.Context, d time.Duration, stop <-chan struct{}) bool {
	select {
	case <-stop:
		return false
	default:
	}
	select {
	case <-time.After(d):
		return ctx.Err() == nil
	case <-ctx.Done():
	case <-stop:
	}
	return false
}
