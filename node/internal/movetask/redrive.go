package movetask

import (
	"cmp"
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/internal/apierror"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

const (
	// firstPause follows a step of a redrive that has failed, and doubles up to idlePause.
	firstPause = 20 * time.Millisecond
	// lastStepPatience bounds how long a cancel waits for letters that may be in both queues.
	lastStepPatience = 10 * time.Second
	// fastestRate is the rate above which a redrive has no pace.
	fastestRate = 1_000_000
)

// redrive drives one redrive on this host. Only progress, cancel and stop are for other goroutines.
//
// The start of a redrive waits up to 2 s for dead letters that are on their way to the dead-letter queue.
//
// The position is saved once a second. A message that fails again in the second before a failover is therefore redriven
// twice.
type redrive struct {
	Options
	moved movedLetters // has the record as it was when the run began
	// The queue and its dead-letter queue, as of the present step.
	source, dead catalog.Queue

	progress  atomic.Pointer[catalog.RedriveProgress]
	cancelled chan struct{}
	cancel    func() // closes cancelled
	stop      context.CancelFunc

	at     catalog.RedriveProgress
	pace   *pace // nil: no limit
	window int   // the most letters of the next step; halved by a refusal, so that a batch is never the cause
	// recount says that at may lack letters which were redriven, and doubt that letters may be in both queues.
	recount, doubt bool
	// underWay says that the home may still be redriving letters of the last step, and so would skip them.
	underWay bool
	// faulted says that a lost step may have taken effect after a count, so the end needs one more count.
	faulted bool
	// closing says that the redrive takes its last step, after a cancel.
	closing bool
	// ordered takes the place of at.Part and at.From; nil for most redrives.
	ordered *ordered
}

func newRedrive(o Options, source catalog.Queue, record catalog.Redrive) *redrive {
	r := &redrive{
		Options: o, moved: movedLetters{o.Services, source.Name, true, record}, source: source,
		at:        record.RedriveProgress,
		cancelled: make(chan struct{}), recount: true, doubt: record.Counted && len(record.MovedEnds) > 0,
	}
	r.cancel = sync.OnceFunc(func() { close(r.cancelled) })
	if r.at.State = catalog.TaskRunning; record.Rate > 0 && record.Rate <= fastestRate {
		r.pace = new(newPace(record.Rate, time.Now()))
	}
	if r.window = r.widest(); r.mayNeedOrder() {
		r.ordered = &ordered{}
	}
	r.progress.Store(new(r.at))
	return r
}

func (r *redrive) widest() int {
	if r.pace == nil {
		return maxPage
	}
	return min(r.pace.burst(), maxPage)
}

// run redrives until the task ends, and records the end. It returns early if ctx ends.
func (r *redrive) run(ctx context.Context) {
	r.at.State = r.work(ctx)
	if named := uint64(len(r.moved.Addresses)); named > 0 && r.at.State == catalog.TaskCompleted {
		r.at.Skipped = min(named, cmp.Or(r.moved.Limit, named)) - min(named, r.at.Redriven)
	}
	for ctx.Err() == nil && r.report(ctx) != nil {
		sleep(ctx, idlePause, nil)
	}
}

func (r *redrive) report(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	_, err := r.Member.Change(ctx, &catalog.ReportRedrives{Reports: []catalog.RedriveProgress{r.at}})
	return err
}

// work takes steps until the redrive ends or ctx does, and returns the final state.
func (r *redrive) work(ctx context.Context) catalog.TaskState {
	for pause := time.Duration(0); sleep(ctx, pause, r.cancelled); {
		if r.finished() {
			return catalog.TaskCompleted
		}
		width, before := r.window, r.at.Redriven
		err := r.step(ctx)
		switch pause = r.pauseAfter(err, pause, r.at.Redriven > before); {
		case err == nil:
			r.at.Code, r.at.Problem = 0, ""
		case ctx.Err() != nil || r.isCancelled():
		case r.note(err):
			return catalog.TaskFailed
		case r.window < width:
			pause = 0
		case r.at.Code != code.QueueFull && r.at.Code != code.Backpressure:
			r.OnFailure(ctx, r.source.Name, err)
		}
		r.progress.Store(new(r.at))
	}
	r.clearDoubt(ctx)
	return catalog.TaskCancelled
}

func (r *redrive) pauseAfter(err error, last time.Duration, redriven bool) time.Duration {
	switch {
	case err != nil:
		return min(max(2*last, firstPause), idlePause)
	case r.pace != nil && redriven:
		return time.Until(r.pace.next())
	}
	return 0
}

func (r *redrive) isCancelled() bool {
	select {
	case <-r.cancelled:
		return true
	default:
		return false
	}
}

// note records why the redrive waits, and says whether no wait can help.
func (r *redrive) note(err error) (final bool) {
	e := apierror.Of(err)
	r.at.Code, r.at.Problem = e.Code, apierror.Sentence(e)
	return e.Code == code.UnknownGroup || e.Code == code.InvalidArgument || r.lacksDeadLetterQueue()
}

func (r *redrive) lacksDeadLetterQueue() bool {
	return r.dead.ID == 0 && int(r.at.Part) >= len(r.moved.Ends) && len(r.moved.MovedEnds) > 0
}

// clearDoubt takes one more step, so that a cancel leaves no letter in both queues.
func (r *redrive) clearDoubt(ctx context.Context) {
	if dead, _ := r.Member.View().QueueByID(r.moved.DeadLetterQueueID); r.doubt {
		r.outlastHold(ctx, dead)
	}
	ctx, cancel := context.WithTimeout(ctx, lastStepPatience)
	defer cancel()
	r.recount, r.pace, r.closing = false, nil, true
	for r.doubt && !r.finished() && (r.ordered != nil || int(r.at.Part) >= len(r.moved.Ends)) && ctx.Err() == nil {
		width := r.window
		switch err := r.step(ctx); {
		case err == nil, r.window < width:
		case width == 1 && code.Is(err, code.QueueFull), r.note(err):
			return
		default:
			sleep(ctx, idlePause, nil)
		}
	}
}

// end is the last address of a part that the redrive is for.
func (r *redrive) end(part uint32) uint64 {
	if n := uint32(len(r.moved.Ends)); part >= n {
		return r.moved.MovedEnds[part-n]
	}
	return r.moved.Ends[part]
}

func (r *redrive) parts() uint32 { return uint32(len(r.moved.Ends) + len(r.moved.MovedEnds)) }

// left is how many more letters the limit allows, up to a page.
func (r *redrive) left() int {
	if r.moved.Limit == 0 {
		return maxPage
	}
	return int(min(r.moved.Limit-min(r.moved.Limit, r.at.Redriven+r.at.Skipped), maxPage))
}

func (r *redrive) finished() bool { return !r.recount && (r.at.Part >= r.parts() || r.left() == 0) }

// step counts, or redrives as many letters as rate, window and limit allow.
func (r *redrive) step(ctx context.Context) error {
	v := r.Member.View()
	if q, ok := v.QueueByID(r.source.ID); ok {
		r.source = q
	}
	if r.dead, _ = v.QueueByID(r.moved.DeadLetterQueueID); r.dead.ID == 0 {
		r.ordered = nil
	}
	if r.recount {
		return r.count(ctx)
	}
	most := min(r.window, r.left())
	if r.pace != nil {
		most = max(min(most, r.pace.allowed(time.Now())), 1)
	}
	if r.ordered != nil {
		defer r.spend(r.at.Redriven)
		return r.stepInOrder(ctx, most)
	}
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	var next uint64
	var err error
	switch before := r.at.Redriven; {
	case r.end(r.at.Part) == 0:
	case int(r.at.Part) < len(r.moved.Ends):
		next, err = r.redriveInGroup(ctx, most)
		r.spend(before)
	default:
		next, err = r.returnMoved(ctx, most)
		r.spend(before)
	}
	switch {
	case err != nil:
	case next == 0 || next > r.end(r.at.Part):
		r.at.Part, r.at.From = r.at.Part+1, 0
		r.recount = r.recount || r.faulted && r.at.Part == r.parts()
	default:
		r.at.From = next
	}
	return err
}

func (r *redrive) spend(before uint64) {
	if r.pace != nil {
		r.pace.spend(int(r.at.Redriven - before))
	}
}

// count finds how many letters are left. The first count is the redrive's total. After a fault, what is missing from
// that total has been redriven.
//
// A redrive counts again after a fault and at the end. Its figures can then include dead letters that others have
// removed. A step that takes effect late can exceed the redrive's limit.
func (r *redrive) count(ctx context.Context) error {
	var left uint64
	for at := (place{r.at.Part, r.at.From}); at.partition < r.parts(); at = (place{at.partition + 1, 0}) {
		n, err := r.countPart(ctx, at)
		if err != nil {
			return err
		}
		left += n
	}
	if r.faulted = r.at.Counted; !r.at.Counted {
		r.at.Counted, r.at.Matched = true, left
		if err := r.report(ctx); err != nil { // The next driver needs the total of before the first step.
			r.at.Counted = false
			return err
		}
	}
	done := r.at.Matched - min(r.at.Matched, r.at.Skipped+left)
	r.at.Redriven, r.recount = max(r.at.Redriven, min(done, cmp.Or(r.moved.Limit, done))), false
	return nil
}

// countPart counts the letters from an address to the end of a part.
func (r *redrive) countPart(ctx context.Context, from place) (n uint64, _ error) {
	end := r.end(from.partition)
	if r.ordered != nil && int(from.partition) >= len(r.moved.Ends) {
		end = uint64(queue.MaxAddress)
	}
	if end == 0 {
		return 0, nil
	}
	if int(from.partition) < len(r.moved.Ends) {
		return r.countInGroup(ctx, from, end)
	}
	from.partition -= uint32(len(r.moved.Ends))
	for more := r.dead.ID != 0; more; more = from.address != 0 && from.address <= end {
		letters, next, err := r.headsFrom(ctx, from)
		if err != nil {
			return 0, err
		}
		n, from.address = n+uint64(len(r.own(letters))), next
	}
	return n, nil
}

// headsFrom reads a page of moved letters without their bodies.
func (r *redrive) headsFrom(ctx context.Context, from place) (_ []letter, next uint64, _ error) {
	ctx, done := r.reading(ctx)
	defer done()
	return r.moved.page(ctx, from, maxPage, false)
}

// reading returns the context for one read of a count. It has ended if the redrive is cancelled.
func (r *redrive) reading(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	if r.isCancelled() && !r.closing {
		cancel()
	}
	return ctx, cancel
}
