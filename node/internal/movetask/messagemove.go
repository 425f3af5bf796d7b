package movetask

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"time"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/internal/apierror"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

const (
	// parallelSteps bounds the steps that all moves take at once, and so the memory for their pages.
	parallelSteps = 8
	// longestPause follows a step of a move that keeps failing.
	longestPause = time.Second
	// maxOvertakings bounds the steps in a row for which a move keeps deliveries suspended without moving anything.
	maxOvertakings = 10
)

// errOvertaken says that a consumer has taken or finished a message of the batch since it was read.
var errOvertaken error = code.New(code.Backpressure,
	"consumers keep changing the messages that are to move: pause the group")

// messageMove drives one message move on this host (DESIGN.md#message-moves). It has one goroutine.
type messageMove struct {
	Options
	// slots is shared by all moves, and has room for parallelSteps.
	slots chan struct{}

	// record has the progress that this driver has last read or written. stale says that the catalog may have another.
	record  catalog.MessageMove
	stale   bool
	savedAt time.Time
	at      catalog.MessageMoveProgress

	// The two queues, as of the present step.
	source, target catalog.Queue

	choice messageChoice
	passes *passes
	pace   *pace // nil: no limit
	window int   // the most messages of the next page; halved by a refusal, so that a batch is never the cause
	// suspended is where deliveries wait for this move, and closed is where keys do; nil if none do.
	suspended, closed *groupPart
}

// run takes steps until the catalog has the end of the move, or ctx ends.
func (r *messageMove) run(ctx context.Context) {
	var pause, backoff time.Duration
	for overtakings := 0; r.record.State.Active() && sleep(ctx, pause, nil); {
		select {
		case r.slots <- struct{}{}:
		case <-ctx.Done():
			return
		}
		moved, window := r.at.Moved, r.window
		err := r.step(ctx)
		<-r.slots
		if overtakings++; errors.Is(err, errOvertaken) && overtakings < maxOvertakings {
			pause = time.Duration(overtakings) * time.Millisecond // Deliveries stay suspended, and acks come to an end.
			continue
		}
		overtakings = 0
		r.note(ctx, err, r.at.Moved > moved)
		r.release(ctx)
		if pause = 0; r.at.Moved > moved {
			backoff, pause = 0, r.spend(r.at.Moved-moved)
		} else if err != nil && r.window >= window {
			backoff = min(max(2*backoff, firstPause), longestPause)
			pause = backoff
		}
		if r.mustReport() && r.save(ctx) != nil {
			pause = max(pause, idlePause)
		}
	}
}

// spend returns the pause that the rate asks for after some messages.
func (r *messageMove) spend(messages uint64) time.Duration {
	if r.pace == nil {
		return 0
	}
	r.pace.spend(int(messages))
	return time.Until(r.pace.next())
}

// note records why the move waits, and ends it if no wait can help.
func (r *messageMove) note(ctx context.Context, err error, moved bool) {
	if err == nil || ctx.Err() != nil {
		// A later pass that moves nothing still waits for what the pass before has left out.
		if err == nil && r.at.State.Active() && (moved || !r.passes.later) {
			r.at.Code, r.at.Problem = 0, ""
		}
		return
	}
	e := apierror.Of(err)
	r.at.Code, r.at.Problem = e.Code, apierror.Sentence(e)
	switch e.Code {
	case code.UnknownGroup, code.InvalidArgument:
		r.at.State = catalog.TaskFailed
	case code.QueueFull, code.Backpressure, code.RateLimited, code.MutationFenced:
	default:
		r.OnFailure(ctx, r.source.Name, err)
	}
}

// end sets the final state, with the reason of a failure.
func (r *messageMove) end(state catalog.TaskState, why error) {
	if r.at.State, r.at.Code, r.at.Problem = state, 0, ""; why != nil {
		e := apierror.Of(why)
		r.at.Code, r.at.Problem = e.Code, apierror.Sentence(e)
	}
}

// release lets the source's consumers go on, unless a batch may be in both queues.
func (r *messageMove) release(ctx context.Context) {
	if r.suspended != nil && !r.hasBatch() {
		r.suspended.resume(ctx)
		r.suspended = nil
	}
	if r.closed != nil && (!r.at.State.Active() || r.passes.ended() || r.passes.at.partition != r.closed.partition) {
		_ = r.closed.remove(ctx, noMessage) // Otherwise the keys open by themselves.
		r.closed = nil
	}
}

func (r *messageMove) hasBatch() bool { return len(r.at.Batch.Ranges) > 0 }

// mustReport says whether the catalog lacks progress that the record of the next batch might bring too late.
func (r *messageMove) mustReport() bool {
	saved := &r.record.MessageMoveProgress
	news := r.at.Moved != saved.Moved || r.at.Code != saved.Code || r.at.Counted != saved.Counted
	return !r.stale && (!r.at.State.Active() || news && time.Since(r.savedAt) >= reportEvery)
}

// save writes the progress into the catalog. After an error, the next step goes by what the catalog has.
func (r *messageMove) save(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	if r.at.Step++; !r.at.State.Active() {
		r.at.Batch = catalog.MessageBatch{}
	}
	_, err := r.Member.Change(ctx,
		&catalog.ReportMessageMove{QueueID: r.record.QueueID, ID: r.record.ID, Progress: r.at})
	if r.stale = err != nil; err == nil {
		r.record.MessageMoveProgress, r.savedAt = r.at, time.Now()
	}
	return err
}

// load reads the move from the catalog, and begins a first pass.
func (r *messageMove) load(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	v, err := r.Catalog.ReadCatalog(ctx)
	if err != nil {
		return err
	}
	record, ok := v.MessageMove(r.record.QueueID, r.record.ID)
	if !ok {
		return code.New(code.UnknownQueue, "")
	}
	r.record, r.at, r.stale, r.passes = record, record.MessageMoveProgress, false, newPasses(record.Ends)
	if !r.at.Counted {
		r.at.Total = 0 // The report of a problem may have had a part of the count.
	}
	if r.window = maxPage; r.pace == nil && record.Rate > 0 && record.Rate <= fastestRate {
		r.pace = new(newPace(record.Rate, time.Now()))
	}
	r.choice, err = choiceOf(record)
	return err
}

// step counts or moves one page, or ends the move.
func (r *messageMove) step(ctx context.Context) error {
	if r.stale {
		if err := r.load(ctx); err != nil || !r.record.State.Active() {
			return err
		}
	}
	v := r.Member.View()
	now, exists := v.MessageMove(r.record.QueueID, r.record.ID)
	r.source, _ = v.QueueByID(r.record.QueueID)
	r.target, _ = v.QueueByID(r.record.ToQueueID)
	switch {
	case !exists:
		return code.New(code.UnknownQueue, "")
	case r.target.ID == 0 || r.target.Tenant != r.source.Tenant:
		r.end(catalog.TaskFailed, code.New(code.UnknownQueue, "the target queue %s was deleted", r.record.ToQueue))
	case r.hasBatch():
		return r.repeatBatch(ctx)
	case now.State == catalog.TaskCancelling:
		r.end(catalog.TaskCancelled, nil)
	case !r.at.Counted:
		return r.count(ctx)
	case r.passes.ended():
		return r.endPass()
	default:
		return r.moveBatch(ctx)
	}
	return nil
}

func (r *messageMove) part(partition uint32) groupPart {
	return groupPart{r.Services, r.source.Name, r.record.Group, partition, r.record.ID}
}

// count adds a page to the total.
func (r *messageMove) count(ctx context.Context) error {
	at := r.passes.at
	if r.passes.ended() {
		r.at.Counted, r.passes = true, newPasses(r.record.Ends)
		return nil
	}
	page, next, err := r.choice.page(ctx, r.part(at.partition), at.address, r.record.Ends[at.partition], maxPage, false)
	if err == nil {
		r.at.Total += uint64(len(page))
		r.passes.advance(next)
	}
	return err
}

// endPass ends the move, or begins another pass for the messages that were left out.
func (r *messageMove) endPass() error {
	switch p := r.passes; {
	case p.forNow != nil:
		defer p.beginAgain()
		return p.forNow
	case p.forGood != nil:
		r.end(catalog.TaskFailed, p.forGood)
	default:
		r.end(catalog.TaskCompleted, nil)
	}
	return nil
}

// most is how many messages the next batch may have. A batch takes only a share of the tenant's rate, so that the
// tenant's producers are not locked out.
func (r *messageMove) most() int {
	most := r.window
	if r.pace != nil {
		most = min(most, r.pace.allowed(time.Now()))
	}
	if t, _ := r.Member.View().Tenant(r.source.Tenant); t.PublishRate > 0 {
		most = min(most, int(t.PublishRate/4))
	}
	return max(most, 1)
}

// moveBatch reads the next page, and moves those of its messages that can move.
func (r *messageMove) moveBatch(ctx context.Context) error {
	if err := r.held(); err != nil {
		return err
	}
	in := r.part(r.passes.at.partition)
	batch, next, err := r.nextBatch(ctx, in)
	if err == nil && len(batch) > 0 {
		err = r.claim(ctx, in, batch)
	}
	if err == nil && len(batch) > 0 {
		err = r.carry(ctx, in, batch, false)
	}
	switch {
	case err == nil:
		r.window = min(2*cmp.Or(len(batch), r.window), maxPage)
		r.passes.advance(next)
	case code.Is(err, code.QueueFull, code.BatchTooLarge):
		r.window = max(len(batch)/2, 1)
	}
	return err
}

// held returns an error while a backup has yet to save the source.
func (r *messageMove) held() error {
	if r.Member.Held(r.source) == nil {
		return nil
	}
	return code.New(code.Backpressure, "a backup is running: the messages move when it has saved their queue")
}

func (r *messageMove) nextBatch(ctx context.Context, in groupPart) (batch []found, next uint64, _ error) {
	page, next, err := r.choice.page(ctx, in, r.passes.at.address, r.record.Ends[in.partition], r.most(), true)
	if err != nil {
		return nil, 0, err
	}
	now, err := r.Now()
	if err != nil {
		return nil, 0, err
	}
	page = slices.DeleteFunc(page, func(m found) bool { return m.isExpired(now) })
	leaving, err := in.leaving(ctx, page)
	if err != nil {
		return nil, 0, err
	}
	batch, next = r.passes.choose(page, next, func(m found) error {
		switch p, a := m.GetPartition(), m.GetAddress(); {
		case m.isHeld() && !r.record.TakeHeld:
			return code.New(code.Backpressure, "message %d:%d is leased to consumer %q: wait until its lease ends, or "+
				"cancel and move with --take-held", p, a, m.consumer)
		case leaving[a]:
			return code.New(code.Backpressure, "dead letter %d:%d is on its way to the dead-letter queue: wait, or "+
				"make room there", p, a)
		case !fitsInto(r.target, m):
			return code.New(code.TooLarge, "message %d:%d has %d bytes, and stays with the later messages of its key: "+
				"raise the limits of queue %s, and move again", p, a, m.size(), r.target.Name)
		}
		return nil
	})
	return batch, next, nil
}

// claim keeps consumers from a batch, charges it to the tenant, and records it in the catalog.
func (r *messageMove) claim(ctx context.Context, in groupPart, batch []found) error {
	if err := r.exclude(ctx, in, batch); err != nil {
		return err
	}
	if err := r.Admit(ctx, len(batch)); err != nil {
		return err
	}
	r.at.Batch = catalog.MessageBatch{
		Partition: in.partition, TargetPartitions: uint32(len(r.target.Shards)), Ranges: rangesOf(addressesOf(batch)),
	}
	if r.at.Batch.Equal(r.record.Batch) {
		return nil // The target has refused this batch before.
	}
	return r.save(ctx)
}

// exclude makes sure that no consumer has a message of the batch, or gets one while it is in both queues.
func (r *messageMove) exclude(ctx context.Context, in groupPart, batch []found) error {
	if in.group == "" {
		groups, err := in.groups(ctx)
		if len(groups) > 0 { // The removal would take the messages from all groups.
			return code.New(code.InvalidArgument, "queue %s has got the group %s during the move: move that group's "+
				"messages", in.queue, groups[0].GetName())
		}
		return err
	}
	if !slices.ContainsFunc(batch, func(m found) bool { return !m.isDead() }) {
		return nil
	}
	if r.suspended != nil && r.suspended.partition != in.partition {
		r.suspended.resume(ctx)
	}
	r.suspended = &in
	left, held, err := in.suspend(ctx, suspension, addressesOf(batch))
	if err == nil && (left < len(batch) || held > 0 && !r.record.TakeHeld) {
		return errOvertaken
	}
	return err
}

// repeatBatch finishes a batch that may be in both queues. Even a move that is cancelled does so first.
func (r *messageMove) repeatBatch(ctx context.Context) error {
	if err := r.held(); err != nil {
		return err
	}
	in := r.part(r.at.Batch.Partition)
	batch, err := fetchBatch(ctx, in, r.at.Batch)
	if err != nil {
		return err
	}
	return r.carry(ctx, in, batch, true)
}

// carry copies the recorded batch, and removes the originals of the copies that are stored. The batch stays recorded
// unless each of its messages is then known to be in one queue only.
func (r *messageMove) carry(ctx context.Context, in groupPart, batch []found, repeat bool) error {
	c := moveTarget{r.Options, r.record, r.target, r.source.Name}.store(ctx, batch, r.at.Batch.TargetPartitions, repeat)
	if len(c.stored) > 0 {
		if err := r.removeOriginals(ctx, in, c.stored, c.moves); err != nil {
			return err
		}
	}
	if !c.unsure {
		r.at.Moved += r.at.Batch.Len() - uint64(c.absent)
		r.at.Batch = catalog.MessageBatch{}
	}
	return c.err
}

func (r *messageMove) removeOriginals(ctx context.Context, in groupPart, addresses []uint64,
	moves []queue.Move) error {
	asking, cancel := context.WithTimeout(ctx, 2*stepTimeout)
	defer cancel()
	if err := r.Member.MayLeave(asking, r.source); err != nil {
		return cmp.Or(r.held(), err)
	}
	if _, ok := r.Member.View().QueueByID(r.source.ID); !ok { // Its name may be another queue's by now.
		return code.New(code.UnknownQueue, "")
	}
	record := &queue.Retention{Stamp: 1, Moves: moves} // A move counts only once its group has finished the message.
	for i := 0; in.group == "" && i < len(addresses); i++ {
		record.Remove = append(record.Remove, queue.Address(addresses[i]))
	}
	if _, err := r.Carry(asking, r.source.Shards[in.partition], record); err != nil || in.group == "" {
		return err
	}
	if r.source.ID == r.target.ID { // The target group may have the originals too, and would get them twice.
		to := groupPart{r.Services, in.queue, r.record.ToGroup, in.partition, in.move}
		request := &tierqv1.ActOnMessagesRequest{Act: tierqv1.Act_ACT_REMOVE, Addresses: addresses}
		if _, err := to.act(ctx, request); err != nil {
			return err
		}
	}
	err := in.remove(ctx, addresses)
	if err == nil {
		r.suspended = nil
	}
	if r.source.Options.Ordering == queue.OrderKey {
		r.closed = &in
	}
	return err
}
