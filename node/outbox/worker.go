package outbox

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

const (
	// stepTimeout bounds one proposal, one publish, or one question to the fleet.
	stepTimeout = 10 * time.Second
	// firstPause and longestPause bound the pauses between attempts of what is parked; they double.
	firstPause   = 100 * time.Millisecond
	longestPause = 5 * time.Second
	// pageBytes bounds the letters of one window, unless the window has only one. A step reads two windows.
	pageBytes = queue.MaxCommandMessageBytes / 2
	// seqReach bounds how far above the least unresolved number the next ones may lie: the target's window is wider.
	seqReach = queue.ProducerWindow / 2
	// firstWindow is how many letters may be unresolved at first: those that are cannot be redriven or purged, and whether the
	// target takes them is not known yet. It doubles with every success up to maxWindow.
	firstWindow = 16
	maxWindow   = 4 * MaxUnresolved
)

// worker carries the dead letters of one group. Its own goroutine alone uses it, but for again and parked.
type worker struct {
	b   *Outbox
	id  queue.GroupID
	log *zap.Logger

	again  bool    // guarded by b.mu: something has changed since the state was read
	parked *Parked // guarded by b.mu

	pause  time.Duration
	window int
	from   uint64 // no letter has a lower export number
	// fits is, by target, how many letters are published at once: 0 is maxWindow. It shrinks when a publish is refused,
	// so that what fits goes, and the one that does not is found.
	fits map[uint64]int
}

func newWorker(b *Outbox, id queue.GroupID) *worker {
	return &worker{b: b, id: id, log: b.o.Logger.With(zap.Uint64("group", uint64(id))), window: firstWindow, fits: map[uint64]int{}}
}

func (w *worker) run() {
	defer w.b.tasks.Done()
	for w.b.ctx.Err() == nil {
		w.fresh()
		s := &step{w: w}
		err := s.run()
		w.learn(s)
		switch {
		case err == nil && s.held != nil && !s.more:
			w.awaitBackup(s)
		case err == nil && !s.more && s.stuck == nil:
			w.park(nil)
			if w.b.ends(w) {
				return
			}
		case err == nil && s.stuck == nil:
			w.park(nil)
		default:
			if err != nil {
				s.stuck = &Parked{Err: err, Queue: s.group.Config.DeadLetterQueue}
			}
			w.park(s.stuck)
			if !s.progress {
				w.rest()
			}
		}
	}
	w.b.mu.Lock()
	defer w.b.mu.Unlock()
	delete(w.b.workers, w.id)
}

// learn adapts to how a step went.
func (w *worker) learn(s *step) {
	if s.progress {
		w.pause = 0
	}
	switch {
	case s.stuck != nil:
		w.window = firstWindow
	case s.exported > 0:
		w.window = min(2*w.window, maxWindow)
	}
}

// fresh notes that the state is about to be read.
func (w *worker) fresh() {
	w.b.mu.Lock()
	defer w.b.mu.Unlock()
	w.again = false
}

// rest pauses before what is parked is tried again, or until a nudge.
func (w *worker) rest() {
	w.b.mu.Lock()
	nudged := w.b.nudged
	w.b.mu.Unlock()
	w.pause = min(max(2*w.pause, firstPause), longestPause)
	select {
	case <-w.b.o.After(w.pause):
	case <-nudged:
		w.pause = 0
	case <-w.b.ctx.Done():
	}
}

// park notes why the letters do not go on; nil: they do.
func (w *worker) park(p *Parked) {
	w.b.mu.Lock()
	defer w.b.mu.Unlock()
	switch {
	case p == nil && w.parked != nil:
		w.log.Info("dead letters move to their dead-letter queue again", event.Is("dead-letters-go-on"))
	case p != nil && w.parked == nil:
		p.Since = w.b.o.Now()
		if w.b.o.OnParked != nil {
			w.b.o.OnParked()
		}
		w.log.Warn("dead letters are parked", event.Is("dead-letters-parked"), zap.String("dead-letter queue", p.Queue), zap.Uint64("target shard", p.Target),
			zap.Uint64("export number", p.Number), zap.Error(p.Err))
	case p != nil:
		p.Since = w.parked.Since
	}
	w.parked = p
}

// step is one look at the state, and what follows from it: the exporting letters are published, those that the targets
// have are marked, and the next ones get their target.
type step struct {
	w     *worker
	group queue.GroupInfo
	low   queue.Seq
	first queue.Address // of the letter with the number low

	entries  []queue.ExpireEntry
	moves    []queue.Move // where the letters have gone that entries mark as done
	exported int
	givenUp  int

	progress bool    // something moved
	more     bool    // there may be more to do at once
	stuck    *Parked // the first letter that does not go on, and why
	held     error   // a backup keeps the letters here
}

func (s *step) run() error {
	var ok bool
	o := &s.w.b.o
	s.group, ok = o.State.Group(s.w.id)
	if !ok || s.group.Home != o.Self || s.group.Exports == 0 {
		return nil
	}
	list, err := o.State.Exports(s.w.id, s.w.from, maxWindow+s.w.window, 2*pageBytes, true)
	if err != nil || len(list) == 0 {
		return err
	}
	s.w.from = list[0].ExportNumber
	name, partition, ok := o.Targets.Source()
	if !ok {
		return code.New(code.UnknownQueue, "the queue of shard %d is not known here now", o.Shard)
	}
	if s.low, s.first = queue.Seq(list[0].ExportNumber), list[0].Address; s.isHeld() {
		return s.giveBack(list)
	}
	from := Origin{Queue: name, Partition: partition, Group: s.group.Name, Shard: o.Shard}
	s.publish(list, from)
	if ok, err := s.mayMark(); !ok {
		return err
	}
	s.choose(list, from)
	if err := s.propose(); err != nil {
		return err
	}
	return s.giveBack(list)
}

// publish publishes the exporting letters to all targets at once, in the order of their numbers, and notes those that
// are there.
func (s *step) publish(list []queue.DeadLetter, from Origin) {
	var targets []uint64
	byTarget := map[uint64][]*queue.DeadLetter{}
	for i := range list {
		if d := &list[i]; d.ExportState == queue.ExportExporting {
			if byTarget[d.Target] == nil {
				targets = append(targets, d.Target)
			}
			byTarget[d.Target] = append(byTarget[d.Target], d)
		}
	}
	parts, fits := make([]step, len(targets)), make([]int, len(targets))
	var published sync.WaitGroup
	for i, t := range targets {
		parts[i], fits[i] = step{w: s.w, group: s.group, low: s.low}, cmp.Or(s.w.fits[t], maxWindow)
		published.Go(func() { fits[i] = parts[i].publishTo(t, byTarget[t], from, fits[i]) })
	}
	published.Wait()
	for i, part := range parts {
		s.w.fits[targets[i]] = fits[i]
		s.entries, s.exported = append(s.entries, part.entries...), s.exported+part.exported
		s.stuck, s.moves = cmp.Or(s.stuck, part.stuck), append(s.moves, part.moves...)
	}
}

// publishTo publishes letters to one target, fit at once, until one does not fit. It returns how many fit next time.
func (s *step) publishTo(target uint64, letters []*queue.DeadLetter, from Origin, fit int) int {
	for len(letters) > 0 && s.w.b.ctx.Err() == nil {
		n := min(len(letters), fit)
		err := s.attempt(target, letters[:n], from)
		if err == nil {
			for _, d := range letters[:n] {
				s.entry(d, queue.ExportDone, target)
			}
			s.exported += n
			letters, fit = letters[n:], min(max(fit, 2*n), maxWindow)
			continue
		}
		if n > 1 && aboutMessages(err) {
			fit = n / 2
			continue
		}
		if s.gone(target, err) {
			for _, d := range letters {
				s.entry(d, queue.ExportPending, target)
			}
		} else {
			s.waits(letters[0], target, err)
		}
		break
	}
	return fit
}

// aboutMessages says whether fewer messages might be taken where many were refused.
func aboutMessages(err error) bool {
	return code.Is(err, code.QueueFull, code.TooLarge, code.BatchTooLarge, code.InvalidArgument, code.SeqExpired,
		code.Backpressure)
}

// attempt publishes letters, all or none. Each has been stored as exporting to this target.
func (s *step) attempt(target uint64, letters []*queue.DeadLetter, from Origin) error {
	o := &s.w.b.o
	p := queue.Publish{Producer: queue.Producer{Kind: queue.ProducerOutbox, ID: o.Shard, Sub: uint64(s.w.id)}, Low: s.low, Atomic: true,
		Messages: make([]queue.Message, 0, len(letters))}
	for _, d := range letters {
		m, why := Copy(d, from)
		if why != "" {
			return code.New(code.InvalidArgument, "dead letter %d: %s", uint64(d.Address), why)
		}
		if s.keepsHistories() {
			m.Bring(from.Queue, d.Message.IdempotencyKey(from.Queue, from.Partition), d.Message.History)
		}
		p.Messages = append(p.Messages, m)
	}
	ctx, cancel := context.WithTimeout(s.w.b.ctx, stepTimeout)
	defer cancel()
	res, err := o.Targets.Publish(ctx, target, p)
	if err != nil {
		return err
	}
	if res.Code != code.OK {
		return &code.Error{Code: res.Code, Effect: code.EffectNone}
	}
	for i := range res.Messages {
		if c := res.Messages[i].Code; c != code.OK {
			return &code.Error{Code: c, Effect: code.EffectNone}
		}
	}
	if len(res.Messages) != len(letters) {
		return code.Maybe(code.Internal, nil, "%d of %d dead letters were answered", len(res.Messages), len(letters))
	}
	s.noteMoves(target, letters, res.Messages)
	return nil
}

// keepsHistories says whether the source stores histories and moves. Its hosts then take copies that have them.
func (s *step) keepsHistories() bool {
	state, ok := s.w.b.o.State.(interface{ Meta() queue.Meta })
	return ok && state.Meta().FormatLevel >= queue.LevelEnds
}

// noteMoves notes the addresses that letters have got in a target, if the source can remember them.
func (s *step) noteMoves(target uint64, letters []*queue.DeadLetter, copies []queue.MessageResult) {
	places, knowsPlaces := s.w.b.o.Targets.(Places)
	if !knowsPlaces || !s.keepsHistories() {
		return
	}
	name, partition, ok := places.Place(target)
	for i := 0; ok && i < len(letters); i++ {
		to := queue.JobID(name, partition, copies[i].Address)
		s.moves = append(s.moves, queue.Move{Address: letters[i].Address, Group: s.group.Name, To: to})
	}
}

// gone asks whether a target that failed exists no more.
func (s *step) gone(target uint64, err error) bool {
	if aboutMessages(err) {
		return false
	}
	ctx, cancel := context.WithTimeout(s.w.b.ctx, stepTimeout)
	defer cancel()
	gone, err := s.w.b.o.Targets.Gone(ctx, target)
	return gone && err == nil
}

// choose gives the next letters their targets, in the order of their numbers, as many as may be unresolved. It ends at the
// first one that cannot go now.
func (s *step) choose(list []queue.DeadLetter, from Origin) {
	if s.group.Config.DeadLetterQueue == "" || s.stuck != nil {
		return // they stay here until the group names one again, or those before them go on
	}
	ctx, cancel := context.WithTimeout(s.w.b.ctx, stepTimeout)
	defer cancel()
	unresolved, bytes := s.unresolved(list), 0
	for i := range list {
		d := &list[i]
		if d.ExportState != queue.ExportPending {
			continue
		}
		bytes += d.Message.Bytes() + len(d.Message.History)
		full := unresolved >= s.w.window || unresolved > 0 && bytes > pageBytes
		if full || queue.Seq(d.ExportNumber) >= s.low+seqReach {
			return
		}
		m, why := Copy(d, from)
		if why != "" {
			s.w.log.Warn("a dead letter stays where it is", zap.Uint64("address", uint64(d.Address)), zap.String("why", why))
			s.entry(d, queue.ExportNone, 0)
			s.givenUp++
			continue
		}
		target, err := s.w.b.o.Targets.Route(ctx, s.group.Config.DeadLetterQueue, d)
		if err == nil && len(m.Body) > target.MaxBodyBytes {
			err = code.New(code.TooLarge, "dead letter %d has %d bytes, dead-letter queue %s takes %d: raise its max "+
				"body bytes, or redrive or purge the dead letter",
				uint64(d.Address), len(m.Body), s.group.Config.DeadLetterQueue, target.MaxBodyBytes)
		}
		if err == nil && target.OlderHost != 0 && headerBytes(m.Headers) > queue.MaxHeaderBytes {
			err = code.New(code.LimitReached, "dead letter %d has more headers than host %d takes: finish the "+
				"upgrade of the fleet, or redrive or purge the dead letter", uint64(d.Address), target.OlderHost)
		}
		if err != nil {
			s.waits(d, 0, err)
			return
		}
		s.entry(d, queue.ExportExporting, target.Shard)
		unresolved++
		s.more = true
	}
}

// unresolved counts the letters that are exporting and stay so in this step.
func (s *step) unresolved(list []queue.DeadLetter) int {
	n := -len(s.entries)
	for i := range list {
		if list[i].ExportState == queue.ExportExporting {
			n++
		}
	}
	return n
}

func (s *step) entry(d *queue.DeadLetter, to queue.ExportState, target uint64) {
	s.entries = append(s.entries, queue.ExpireEntry{Kind: queue.ExpireExport, Address: d.Address, Change: d.Change, ExportState: to, Target: target})
}

// waits notes the first letter that does not go on.
func (s *step) waits(d *queue.DeadLetter, target uint64, err error) {
	if s.stuck == nil {
		s.stuck = &Parked{Err: err, Number: d.ExportNumber, At: d.Address, Target: target, Queue: s.group.Config.DeadLetterQueue}
	}
}

// propose commits what was decided. What is refused or skipped was decided on an older state, and what is unknown may have
// been applied: either way a barrier comes before the next look.
func (s *step) propose() error {
	if len(s.entries) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(s.w.b.ctx, stepTimeout)
	defer cancel()
	res, err := s.commit(ctx)
	if err == nil && res.Code == code.OK && len(res.Expires) == len(s.entries) {
		for i := range res.Expires {
			s.progress = s.progress || res.Expires[i].Applied
		}
		s.more = true // whatever was applied or not, the state has changed
		s.w.b.o.Exported(s.exported, s.givenUp)
		if s.progress {
			return nil
		}
		return s.barrier(ctx)
	}
	if err == nil && res.Code == code.StaleOwner {
		s.more = true
		return s.barrier(ctx) // this host is home no more, or under another epoch
	}
	if err == nil {
		err = fmt.Errorf("dead letters cannot be marked: %w", &code.Error{Code: res.Code, Effect: code.EffectMaybe})
	}
	_ = s.barrier(ctx)
	return err
}

// commit proposes the entries, in several commands at once if they are many, and joins the results. No letter has two
// entries, so the order of the commands decides nothing.
func (s *step) commit(ctx context.Context) (joined queue.Result, err error) {
	o, parts := &s.w.b.o, slices.Collect(slices.Chunk(s.entries, queue.MaxHousekeeping))
	results, errs := make([]queue.Result, len(parts)), make([]error, len(parts))
	var committed sync.WaitGroup
	for i, entries := range parts {
		c := &queue.Expire{Stamp: o.Stamp(), Group: s.w.id, Epoch: s.group.Epoch, Entries: entries}
		// The entries that mark letters as done come first, so a move is usually in the command of its letter.
		from := min(i*queue.MaxHousekeeping, len(s.moves))
		c.Moves = s.moves[from:min(from+queue.MaxHousekeeping, len(s.moves))]
		committed.Go(func() { results[i], errs[i] = o.Propose(ctx, c) })
	}
	committed.Wait()
	for i, res := range results {
		if errs[i] != nil || res.Code != code.OK {
			return res, errs[i]
		}
		joined.Code, joined.Expires = code.OK, append(joined.Expires, res.Expires...)
	}
	return joined, nil
}

// barrier brings the state here to what is committed.
func (s *step) barrier(ctx context.Context) error { return s.w.b.o.ReadIndex(ctx) }
