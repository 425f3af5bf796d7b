package home

import (
	"maps"
	"slices"
	"time"

	"github.com/tierq/tierq/queue"
)

const (
	// shortPage is how many messages a ledger reads at once under pressure.
	shortPage = 16
	// idleAfter is how long nobody must have asked a ledger for a message before the ledger counts as idle.
	idleAfter = 5 * time.Second
)

// Trim gives back what groups hold without need: leases of purged messages, the look-ahead of idle groups while the
// budget is tight, and the capacity left by a burst. Call Trim about once a second if Options.Account is set.
func (k *Keeper) Trim() {
	for _, g := range k.list(nil) {
		g.mu.Lock()
		g.trim()
		g.mu.Unlock()
	}
}

func (g *group) trim() {
	l := g.led
	if l == nil {
		return
	}
	idle := g.k.o.Boot()-l.picked >= idleAfter && (g.waiters.n == 0 || g.why == paused)
	shed := idle && l.weight() > l.leased && l.pressure() >= tight
	if shed {
		l.limits.store.closed = closedKeys{}
	}
	// A wait list is small, and a consumer that polls now and then would never get past its messages without it.
	switch listed, stamp := l.listedWeight(), g.k.o.Stamp(); {
	case shed && (listed == 0 || l.pressure() == exhausted && listed > lookAheadKeyed):
		l.shed()
	case shed && stamp != 0:
		l.spill(g.k.o.Boot(), stamp)
	default:
		l.boundWaiting(g.k.o.Boot(), stamp)
	}
	l.series.trim(g.k.o.Boot())
	if l.limits.trim(g.k.o.Boot()); l.peak > 4*max(l.weight(), shortPage) {
		l.compact()
	}
	if shed || l.leased > 0 && l.outdated() || g.waiters.n > 0 && g.why == overtracked || l.waitListDue(g.k.o.Stamp()) {
		g.pump()
	}
}

// weight is the ledger's memory, counted in tracked messages.
func (l *Ledger) weight() int {
	return len(l.tracked) + l.backlogs.weight() + l.listedWeight() + l.limits.store.closed.weight()
}

func (l *Ledger) listedWeight() (n int) {
	for _, lv := range l.levels.inOrder {
		n += lv.waits.weight()
	}
	return n
}

// waitListDue says whether a wait list has something to read, such as the messages of a purge.
func (l *Ledger) waitListDue(stamp queue.Stamp) bool {
	return slices.ContainsFunc(l.levels.inOrder, func(lv *level) bool {
		return lv.waits.inUse() && (l.outdated() || lv.waits.nextAt() <= stamp)
	})
}

func (l *Ledger) pressure() pressure { return l.share.pressure(l.weight()) }

// pageSize is how many messages the next read may bring.
func (l *Ledger) pageSize() int {
	if l.pressure() >= tight {
		return shortPage
	}
	return readAhead
}

// shed forgets the messages that only wait, and turns the scans back so that they find these messages again.
func (l *Ledger) shed() {
	for _, e := range l.tracked {
		if l.keyed && e.round > 0 {
			return // Only the ledger knows the place of a redriven message in its key.
		}
	}
	l.rescanListed()
	l.forgetChains()
	l.flows.each(l.forgetAside)
	for _, e := range l.tracked {
		if !e.live && e.resolved() {
			l.shedBack(e)
		}
	}
	for _, lv := range l.levels.inOrder {
		lv.delays.rewind()
	}
}

// shedBack forgets a waiting message at the end of its key, and the waiting ones before it. A message before one that
// is out keeps its place, because the scan would put it behind.
func (l *Ledger) shedBack(e *entry) {
	for e != nil && e.next == nil && !e.live && e.resolved() {
		prev, lv := e.prev, l.levelOf(e)
		lv.scan = min(lv.scan, e.address)
		l.untrack(e)
		e = prev
	}
}

// compact reallocates the ledger's maps and slices, which never shrink by themselves.
func (l *Ledger) compact() {
	l.tracked = maps.Collect(maps.All(l.tracked))
	l.chains = maps.Collect(maps.All(l.chains))
	l.holders = maps.Collect(maps.All(l.holders))
	l.closed.items, l.leases.items = refit(l.closed.items), refit(l.leases.items)
	l.acks.waiting, l.expires.waiting = refit(l.acks.waiting), refit(l.expires.waiting)
	l.recheck = refit(l.recheck)
	l.suspects.waiting.items = refit(l.suspects.waiting.items)
	l.suspects.isolated.items = refit(l.suspects.isolated.items)
	for _, lv := range l.levels.inOrder {
		lv.timed.items, lv.noisy.items = refit(lv.timed.items), refit(lv.noisy.items)
		for _, b := range [...]*buffer{&lv.fresh, &lv.due} {
			b.items, b.head = refit(b.items[b.head:]), 0
		}
	}
	if l.flows != nil {
		l.flows.byKey, l.flows.closed.items = maps.Collect(maps.All(l.flows.byKey)), refit(l.flows.closed.items)
	}
	l.peak = l.weight()
}

func refit[T any](s []T) []T { return append([]T(nil), s...) }
