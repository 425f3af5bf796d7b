package home

import (
	"context"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// group is one consumer group in this process: its part of the home lease, its ledger under the present epoch, and
// the receives that wait for it. Everything happens under mu; pump brings all of it up to date and starts what is
// due. A group that nobody uses costs nothing.
type group struct {
	k     *Keeper
	id    queue.GroupID
	waits atomic.Bool   // there are waiters, or someone awaits the epoch
	seen  atomic.Uint64 // the keeper's version that info was read at or after; 0: never

	mu         sync.Mutex
	deleted    bool
	info       queue.GroupInfo
	recovery   uint64
	generation uint64 // the lease's, of led
	term       Term
	led        *Ledger // nil until somebody waits under an epoch that is ours
	inherited  inherited
	waiters    waiters
	why        hindrance     // why the first waiter got nothing, unless it has a reason of its own
	wanted     int           // calls that need the epoch, beside waiters
	opening    int           // those of them that need the home lease, too
	asking     int           // calls that need the process's first read only
	moving     bool          // a Move is under way: no new epoch is obtained
	obtaining  bool          // a Home(self -> self) is under way
	hold       time.Duration // no new attempt before it
	pause      time.Duration
	failure    error // why the last command was not queued; nil: it was
	faults     readFaults
	timer      *time.Timer
	timerAt    time.Duration
	refuseAt   time.Duration // when receives that wait for the lease quota are refused; 0: none waits
	changed    chan struct{} // closed at the next pump; nil: nobody waits for it
}

func newGroup(k *Keeper, id queue.GroupID) *group {
	return &group{k: k, id: id, term: Term{Self: k.o.Self}, timerAt: never}
}

// pump takes up what was applied, records leases that ran out, serves the waiters, proposes what is due, and sets
// the timer for the next thing that will be. Call it after every change.
func (g *group) pump() {
	g.refresh()
	if g.deleted {
		g.announce()
		return
	}
	if g.led != nil {
		g.placePermit()
		g.renewIfRevived()
		g.led.unread = false // unless this round's picks say so again
		if g.led.prompt() {
			g.led.runOut(g.k.o.Boot(), g.k.o.Stamp())
		}
	}
	faults := g.faults.count
	served := moment{g.k.o.Boot(), g.k.o.Stamp()} // Whatever becomes ready from here on may be missed by serve.
	again := min(g.serve(), g.supplyTokens())
	g.dismissShort()
	now, stamp := g.k.o.Boot(), g.k.o.Stamp()
	if l := g.led; l != nil {
		looked, err := l.tidy(now, stamp)
		if err != nil {
			g.fault(err)
		}
		if looked && g.waiters.n > 0 {
			again = now // the waiters were served before it
		}
		if read, err := l.scout(now, stamp); err != nil {
			g.fault(err)
		} else if read {
			again = now
		}
		l.runOut(now, stamp)
		l.recordDue(now, stamp)
		g.flush(l, now, stamp)
		g.spreadHold(now)
		again = min(again, g.serveTokens(now), g.tendPermit(now))
		again = min(again, g.refuseStarved(now), l.nextEvent(served.now, served.stamp, g.waiters.n > 0))
		l.peak = max(l.peak, l.weight())
		l.share.report(l.leased, l.weight(), g.starved())
		l.selfCheck()
	}
	if g.faults.count != faults { // a read that has just failed is not repeated at once
		again = max(again, now+firstHold)
	}
	g.arm(again, now)
	g.announce()
}

// announce wakes the calls that wait for a change.
func (g *group) announce() {
	if g.changed != nil {
		close(g.changed)
		g.changed = nil
	}
}

// refresh takes up the group as applied, if anything about groups has changed since it was read. A ledger whose
// epoch is over ends here, and waiters that must go elsewhere are answered.
func (g *group) refresh() {
	version := g.k.version.Load()
	if g.deleted || g.seen.Load() == version {
		return
	}
	info, ok := g.k.o.Reader.Group(g.id)
	if !ok {
		g.remove()
		return
	}
	meta := g.k.o.Reader.Meta()
	g.k.mu.Lock()
	now := g.k.o.Boot() // after the read: a new home waits from its apply, which is not later than this
	g.term.Observe(g.k.lease, info, now)
	generation := g.k.lease.generation
	g.k.mu.Unlock()
	g.seen.Store(version)
	if l := g.led; l != nil {
		switch {
		case info.Epoch != l.epoch || info.Home != g.k.o.Self:
			g.endLedger(code.StaleOwner, true)
		case generation != g.generation:
			g.endLedger(code.StaleOwner, false)
		default:
			if err := l.configure(info, now); err != nil {
				g.fault(err)
			}
		}
	}
	g.info, g.recovery, g.generation = info, meta.RecoveryNumber, generation
	if info.Home != g.k.o.Self {
		g.waiters.failAll(g.notOwner())
		g.note()
	}
}

// remove answers everybody: the group is deleted.
func (g *group) remove() {
	g.deleted = true
	g.endLedger(code.UnknownGroup, true)
	g.waiters.failAll(g.unknown())
	g.note()
	g.disarm()
	g.announce() // nobody pumps it any more
	g.k.forget(g)
}

func (g *group) endLedger(refusal code.Code, decisive bool) {
	if g.led != nil {
		g.led.end(refusal, decisive)
		g.led.share.report(0, 0, false)
		g.led = nil
	}
}

// shut answers everybody: the keeper closes.
func (g *group) shut() {
	g.endLedger(g.k.why.Code, false)
	g.waiters.failAll(g.k.closedError())
	g.note()
	g.disarm()
	g.announce()
}

func (g *group) notOwner() *code.Error {
	e := code.New(code.NotOwner, "group %q: its home is replica %d, not this host's replica %d", g.info.Name, g.info.Home, g.k.o.Self)
	e.Epoch = uint64(g.info.Epoch)
	return e
}

func (g *group) unknown() *code.Error {
	return code.New(code.UnknownGroup, "group %q was deleted", g.info.Name)
}

// enter brings the group up to date for a call and refuses calls that belong elsewhere.
func (g *group) enter() error {
	g.refresh()
	switch {
	case g.deleted:
		return g.unknown()
	case g.info.Home != g.k.o.Self:
		return g.notOwner()
	}
	return nil
}

// grant takes a completed ReadIndex, after looking at the group as it is applied now.
func (g *group) grant(r Read) {
	g.seen.Store(0)
	g.refresh()
	g.k.mu.Lock()
	g.term.Grant(g.k.lease, r)
	g.k.mu.Unlock()
}

// serve hands out what is ready to the waiters, first come first served, and returns when to look again, if only
// time has to pass.
//
// A throttled receive does not renew the home lease, so the shard can sleep.
func (g *group) serve() (again time.Duration) {
	defer g.note()
	if g.waiters.n == 0 && g.wanted == 0 {
		if g.asking > 0 && !g.k.baseKnown() {
			return g.k.wantRead()
		}
		if g.led == nil {
			return g.attendInherited()
		}
		return never
	}
	again, ok := g.prepare()
	if !ok {
		return again
	}
	again = g.handOut()
	if g.opening > 0 && g.k.gate(&g.term, g.k.o.Boot()) != GateOpen {
		again = min(again, g.k.wantRead())
	}
	return again
}

// prepare sees to it that this process may act for the group: it has the epoch, the wait is over, and the ledger is
// there. False: not yet.
func (g *group) prepare() (again time.Duration, ok bool) {
	gate := g.k.gate(&g.term, g.k.o.Boot())
	g.why = gated
	switch gate {
	case GateNotHome:
		return never, false
	case GateBase:
		return g.k.wantRead(), false
	case GateEpoch, GateStopped:
		return g.obtain(), false
	}
	if g.led == nil {
		if g.k.ctx.Err() != nil {
			return never, false // Nobody would end the ledger, and return its share.
		}
		stamp := g.k.o.Stamp()
		if stamp == 0 {
			return g.k.o.Boot() + time.Second, false // recorded deadlines cannot be told from those that are over
		}
		err := g.build(stamp)
		if g.faults.blocking = err != nil; err != nil {
			g.fault(err)
			g.why = unreadable
			return g.k.o.Boot() + unreadableHold, false
		}
	}
	if gate == GateWaiting { // leases that the old home has recorded are served meanwhile
		g.why = nothing
		return g.term.waitUntil, false
	}
	return never, true
}

// build makes the ledger of the present epoch from the state, which includes its Home, at a stamp that is not 0.
func (g *group) build(stamp queue.Stamp) error {
	l, err := newLedger(g.k.o.Reader, &g.k.marks, g.info, g.k.o.Reader.Meta().Options, g.k.o.Rand, g.k.o.Boot(), stamp,
		g.charge, g.joinSiblings)
	if err != nil {
		return err
	}
	l.acks.untilBeat, l.limits.onEvict = g.k.o.UntilBeat, g.k.o.OnEvicted
	g.led, g.inherited = l, inherited{}
	g.k.log.Debug("serves a group", zap.String("group", g.info.Name), zap.Stringer("epoch", g.info.Epoch))
	return nil
}

// handOut goes through the waiters. It stops at the first that gets nothing, unless that is so for its consumer only.
func (g *group) handOut() (again time.Duration) {
	if g.isPaused() {
		g.why = paused
		return g.k.o.Boot() + time.Second // a queue's pause ends without a word to groups
	}
	g.touchActive()
	if g.k.o.Boot() < g.faults.retryAt {
		g.why = unreadable
		return g.faults.retryAt
	}
	g.why, again = nothing, never
	for w := g.waiters.first; w != nil; {
		next := w.next
		served, at := g.handTo(w)
		again = min(again, at)
		switch {
		case served:
			g.refuseAt = 0
			g.waiters.remove(w)
		case w.why != ownLimit && w.why != standby:
			g.why, w.why = w.why, nothing
			return again
		}
		w = next
	}
	return again
}

// touchActive keeps the place of a single active consumer that waits here.
func (g *group) touchActive() {
	if g.led.active == nil {
		return
	}
	for w := g.waiters.first; w != nil; w = w.next {
		if w.take.consumer == g.led.active.name {
			g.led.touch(w.take.consumer, g.k.o.Boot())
			return
		}
	}
}

func (g *group) isPaused() bool {
	return g.info.Config.Paused || g.k.o.Reader.Meta().Options.Paused || g.k.o.QueuePaused != nil && g.k.o.QueuePaused()
}

// handTo hands out to one waiter, once the shard's clock allows that (dueclock.go).
func (g *group) handTo(w *waiter) (served bool, again time.Duration) {
	now, stamp := g.k.o.Boot(), g.k.o.Stamp()
	clock, wait, tickAt := g.catchUp(w, stamp)
	if w.take.clock = clock; wait {
		if w.why = ticking; g.k.gate(&g.term, now) != GateOpen {
			w.why, tickAt = gated, min(tickAt, g.k.wantRead())
		}
		return false, tickAt
	}
	served, again = g.leaseTo(w, now, stamp)
	return served, min(again, tickAt)
}

// leaseTo leases messages in the ledger first; then the home lease is looked at, and whether the waiter is still there:
// the delivery starts at that moment, or not at all.
func (g *group) leaseTo(w *waiter, now time.Duration, stamp queue.Stamp) (served bool, again time.Duration) {
	if g.k.gate(&g.term, now) != GateOpen {
		ready, err := g.led.ready(now, stamp)
		if err != nil {
			g.fault(err)
			return false, g.holdUnreadable(w, now)
		}
		if w.why = nothing; !ready {
			if g.led.awaited.any() {
				w.why = recording
			}
			return false, never
		}
		w.why = gated
		return false, g.k.wantRead()
	}
	if stamp == 0 { // The clock is refused, so a message whose life is over cannot be told from the others.
		w.why = gated
		return false, now + maxHold
	}
	t := w.take
	if !w.leaseSet {
		t.lease = ms(g.led.cfg.LeaseMs)
	}
	ds, why, err := g.led.take(t, now, stamp, nil)
	w.why, g.faults.blocking = why, false
	w.buried.add(g.led.buried...)
	if err != nil {
		g.fault(err)
	}
	if len(ds) == 0 {
		if err != nil {
			return false, g.holdUnreadable(w, now)
		}
		if why == standby {
			return false, g.led.vacantAt(now)
		}
		if why == noMemory { // The caller waits for memory, and the message stays ready for the next receive.
			w.finish(nil, nil)
			return true, never
		}
		return false, never
	}
	if g.orderIsOutdated() {
		g.endLedger(code.StaleOwner, false) // No delivery has left it.
		w.why = reading
		return false, now
	}
	return g.start(w, ds)
}

// orderIsOutdated says whether the ledger was built before the shard had its options, and so lacks key order. The
// options precede the first message, so one look at the first hand-out is enough.
//
// A consumer may reach a new partition before the queue's options do. The ledger is then rebuilt.
func (g *group) orderIsOutdated() bool {
	if g.led.orderChecked {
		return false
	}
	g.led.orderChecked = true
	return g.led.keyed != (g.k.o.Reader.Meta().Options.Ordering == queue.OrderKey)
}

// start is the moment at which a delivery starts.
func (g *group) start(w *waiter, ds []Delivery) (served bool, again time.Duration) {
	g.k.mu.Lock()
	now := g.k.o.Boot()
	open := g.term.Gate(g.k.lease, now) == GateOpen
	renew := g.term.renewDue(g.k.lease, now)
	g.k.mu.Unlock()
	if w.ctx.Err() != nil {
		g.led.undo(ds, now)
		w.finish(nil, nil)
		return true, never
	}
	if !open {
		g.led.undo(ds, now)
		w.why = gated
		return false, g.k.wantRead()
	}
	if renew {
		g.k.wantRead()
	}
	w.led, w.epoch, w.recovery = g.led, g.led.epoch, g.recovery
	w.finish(ds, nil)
	return true, never
}

// obtain asks for a new epoch of our own: Home(self -> self), whoever was home before.
func (g *group) obtain() (again time.Duration) {
	now := g.k.o.Boot()
	switch {
	case g.obtaining || g.moving:
		return never
	case now < g.hold:
		return g.hold
	}
	cmd := &queue.Home{
		Stamp: g.k.o.Stamp(), Group: g.id, ExpectedHome: g.k.o.Self, ExpectedEpoch: g.info.Epoch, NewHome: g.k.o.Self,
		Released: g.info.HomeIndex <= g.k.o.Rested,
	}
	g.obtaining = g.k.spawn(func() {
		res, err := g.k.propose(g.k.ctx, cmd)
		g.mu.Lock()
		defer g.mu.Unlock()
		g.obtaining = false
		g.tried(err)
		g.seen.Store(0)
		if err != nil || res.Code != code.OK {
			g.pause = min(max(2*g.pause, firstHold), maxHold)
			g.hold = g.k.o.Boot() + g.pause
		} else {
			g.hold, g.pause = 0, 0
		}
		g.pump()
	})
	return never
}

// tried remembers why a command was not queued.
func (g *group) tried(err error) {
	g.failure = nil
	if err != nil && effectOf(err) == code.EffectNone {
		g.failure = err
	}
}

// flush proposes what is due.
func (g *group) flush(l *Ledger, now time.Duration, stamp queue.Stamp) {
	for b := l.next(now, stamp); b != nil; b = l.next(now, stamp) {
		if !g.k.spawn(func() { g.carry(l, b) }) {
			return // closing: shut answers
		}
	}
}

// carry proposes one command, the same bytes again and again while its outcome is unknown, until apply answers or
// the epoch ends.
func (g *group) carry(l *Ledger, b *batch) {
	pause := firstHold
	for {
		res, err := g.k.propose(g.k.ctx, b.command)
		if g.carried(l, b, res, err) {
			return
		}
		select {
		case <-g.k.ctx.Done():
			return
		case <-time.After(pause):
		}
		pause = min(2*pause, maxHold)
	}
}

// carried takes the outcome of one attempt; true when the batch needs no further one.
func (g *group) carried(l *Ledger, b *batch, res queue.Result, err error) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if l.gone {
		return true
	}
	now := g.k.o.Boot()
	g.tried(err)
	switch {
	case err != nil && effectOf(err) == code.EffectNone && !b.maybe:
		l.unqueued(b, now)
	case err != nil:
		b.maybe = true
		return false
	case res.Code == code.OK:
		if err := l.answered(b, &res, now, g.k.o.Stamp()); err != nil {
			g.fault(err)
		}
	default:
		g.refusedBatch(l, b, res.Code, now)
	}
	g.pump()
	return true
}

// refusedBatch takes a refusal of a whole command. One that is about the epoch ends the ledger; since this replica
// has applied the entry, the state says so.
func (g *group) refusedBatch(l *Ledger, b *batch, c code.Code, now time.Duration) {
	g.seen.Store(0)
	g.refresh()
	if l.gone {
		return
	}
	res := plain(c)
	if b.maybe {
		res = ItemResult{Code: code.QuorumLost, Effect: code.EffectMaybe}
	}
	l.refused(b, res, now)
	g.k.log.Warn("a command was refused", zap.String("group", g.info.Name), zap.Stringer("code", c))
}

// arm sets the group's timer.
func (g *group) arm(at, now time.Duration) {
	if at == never {
		g.disarm()
		return
	}
	// A timer that has fired has a tick that waits for mu, and will arm it. Further ticks would queue up before calls.
	if g.timer != nil && (g.timerAt == at || g.timerAt != never && !g.timer.Stop()) {
		return
	}
	g.timerAt = at
	wait := max(at-now, 0)
	if g.timer == nil {
		g.timer = time.AfterFunc(wait, g.tick)
		return
	}
	g.timer.Reset(wait)
}

func (g *group) disarm() {
	if g.timer != nil {
		g.timer.Stop()
	}
	g.timerAt = never
}

func (g *group) tick() {
	if !g.k.begin() {
		return
	}
	defer g.k.wg.Done()
	g.mu.Lock()
	defer g.mu.Unlock()
	g.timerAt = never
	g.pump()
}

// await waits until cond holds, under mu, or ctx is done; want says that the epoch is needed for it. cond is looked
// at after every pump.
func (g *group) await(ctx context.Context, want bool, cond func() (bool, error)) error {
	if want {
		g.wanted++
		defer func() { g.wanted--; g.note() }()
	}
	g.pump()
	for {
		if ok, err := cond(); ok || err != nil {
			return err
		}
		if g.changed == nil {
			g.changed = make(chan struct{})
		}
		changed := g.changed
		g.mu.Unlock()
		var err error
		select {
		case <-changed:
		case <-ctx.Done():
			err = ctx.Err()
		case <-g.k.ctx.Done():
			err = g.k.closedError()
		}
		g.mu.Lock()
		if err != nil {
			return err
		}
	}
}

// awaitOr is await for a call: it is told why its time has run out.
func (g *group) awaitOr(ctx context.Context, want bool, cond func() (bool, error)) error {
	if _, bounded := ctx.Deadline(); !bounded {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, callTimeout)
		defer cancel()
	}
	err := g.await(ctx, want, cond)
	if err != nil && ctx.Err() != nil {
		if why := g.gateReason(); why != nil {
			return why
		}
		return ended(ctx)
	}
	return err
}

// note tells the follower whether anybody waits.
func (g *group) note() { g.waits.Store(g.waiters.n > 0 || g.wanted > 0 || g.asking > 0) }

// stats describes the group.
func (g *group) stats() GroupStats {
	now := g.k.o.Boot()
	s := GroupStats{
		Group: g.id, Name: g.info.Name, Home: g.info.Home, Epoch: g.info.Epoch, State: g.k.gate(&g.term, now),
		LeaseFor: max(g.term.until-now, 0), Paused: g.isPaused(), Waiters: g.waiters.n,
	}
	if g.led != nil {
		g.led.describe(&s, g.k.o.Stamp())
	} else {
		g.describeInherited(&s)
	}
	slices.SortFunc(s.Consumers, func(a, b ConsumerStats) int { return strings.Compare(a.Name, b.Name) })
	return s
}

// describe adds what a ledger knows.
func (l *Ledger) describe(s *GroupStats, stamp queue.Stamp) {
	s.More = slices.ContainsFunc(l.levels.inOrder, func(lv *level) bool { return l.hasUnread(lv, stamp) })
	l.describeNoisy(s)
	s.Leased, s.Blocked = l.leased, l.blocked
	s.Handed, s.Acked, s.Failed, s.Dead = l.counters.handed, l.counters.acked, l.counters.failed, l.counters.dead
	for _, e := range l.tracked {
		switch {
		case e.isReady(stamp):
			s.Ready++
		case e.place == placeTimed:
			s.Retrying++
		}
		if !e.resolved() {
			s.Unresolved++
		}
	}
	for _, c := range l.chains {
		if s.Blocked += c.rest.count(); c.head != c.tail || c.rest != nil {
			s.BlockedKeys++
		}
	}
	for _, c := range l.holders {
		if c.name != "" {
			s.Consumers = append(s.Consumers, ConsumerStats{Name: c.name, Leased: c.held, Active: c == l.active})
		}
	}
}
