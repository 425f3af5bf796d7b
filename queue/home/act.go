package home

import (
	"context"
	"fmt"
	"time"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// Act is what an operator does with a message that is neither finished nor dead.
//
// An act loads untracked messages into the ledger. A retried message stays tracked, because a cursor may already have
// passed it.
//
// With key order, removing one page would unblock the first message of the next page. Most acts therefore go backwards.
// An act that must go forwards closes its keys until its last page. That state is only in memory, and ends with the
// home.
type Act uint8

// The acts. ActRemove needs a shard at queue.LevelLimits.
const (
	ActRetry  Act = iota + 1 // ends a backoff or a lease, and clears a suspect; the count of failures stays
	ActRemove                // finishes the message for the group
	ActBury                  // makes a dead letter
)

// ActRequest names at most MaxSettle messages of a group, and what to do with them.
type ActRequest struct {
	Act       Act
	Addresses []queue.Address
	Reason    string // of ActBury
	// TakeHeld ends the leases of messages that consumers hold, but with a Consumer only that consumer's.
	TakeHeld bool
	Consumer string
	// Series, unless 0, names an act in several pages. With key order, the keys of the changed messages get no
	// hand-outs until EndPage ends the series, or no page has come for 30 s.
	Series uint64
}

// Acted is the outcome for one message. Code OK is given after apply. Skipped says that nothing was to do, or that the
// message is held. After any other code the act may be repeated.
type Acted struct {
	ItemResult
	Held   bool // the message was left to Holder
	Holder string
}

// actPatience bounds how long an act waits for the settles of its messages that are under way.
const actPatience = 2 * time.Second

// Act does an act, and returns a result for each address. The call waits for the home's epoch, and until the former
// home delivers nothing any more. Nothing is begun, and Backpressure is told, while too many retried messages wait for
// consumers.
func (k *Keeper) Act(ctx context.Context, group string, req ActRequest) ([]Acted, error) {
	if err := checkItems(ctx, len(req.Addresses)); err != nil {
		return nil, err
	}
	if req.Act < ActRetry || req.Act > ActBury {
		return nil, code.New(code.InvalidArgument, "act: %d is unknown: retry, remove or bury", req.Act)
	}
	g, err := k.group(group)
	if err != nil {
		return nil, err
	}
	a := &acting{ActRequest: req, call: newCall(len(req.Addresses)), out: make([]Acted, len(req.Addresses))}
	g.mu.Lock()
	err = g.beginAct(ctx, a)
	g.mu.Unlock()
	if err != nil {
		return nil, err
	}
	for i, res := range g.finish(ctx, a.call) {
		a.out[i].ItemResult = res
	}
	return a.out, nil
}

// acting is one call of Act. An item is open while it has neither a result nor an op.
type acting struct {
	ActRequest
	call *call
	out  []Acted
}

func (a *acting) isOpen(i int) bool { return a.call.results[i].Code == 0 && a.call.ops[i] == nil }

// beginAct begins an Expire entry for each message as soon as no other command about the message is unresolved. A
// message that fails without a backoff is seldom free, so giving up at once would miss it.
func (g *group) beginAct(ctx context.Context, a *acting) error {
	err := g.awaitOr(ctx, true, func() (bool, error) {
		if err := g.enter(); err != nil {
			return false, err
		}
		return g.led != nil && !g.moving && g.k.o.Boot() >= g.term.waitUntil, nil
	})
	if err != nil {
		return err
	}
	l := g.led
	if err := g.mayTrack(a); err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, actPatience)
	defer cancel()
	// Whatever ends the wait, the items that are still open were not tried.
	_ = g.await(ctx, false, func() (bool, error) {
		if g.led != l || g.moving {
			return true, nil
		}
		before := len(l.expires.waiting)
		open, err := l.act(a, moment{g.k.o.Boot(), g.k.o.Stamp()})
		if err != nil {
			g.fault(err)
		}
		if len(l.expires.waiting) > before { // An idle pump would wake other acts, and they this one.
			g.pump()
		}
		return !open || err != nil, nil
	})
	for i := range a.out {
		if a.isOpen(i) {
			ref{a.call, i}.resolve(plain(code.Unavailable))
		}
	}
	return nil
}

// mayTrack refuses a retry that would make the ledger remember too much. Removed and buried messages leave at once.
func (g *group) mayTrack(a *acting) error {
	l, added := g.led, 0
	if g.k.o.Stamp() == 0 {
		return code.New(code.ClockSkew, "")
	}
	for _, address := range a.Addresses {
		if l.tracked[address] == nil {
			added++
		}
	}
	waiting := len(l.tracked) - l.leased
	if a.Act != ActRetry || added == 0 || waiting+added <= redriveAhead && l.pressure() != exhausted {
		return nil
	}
	return &code.Error{Code: code.Backpressure, Effect: code.EffectNone, RetryAfterMs: 1000, Text: fmt.Sprintf(
		"%d messages of group %q wait for consumers: retry more when they have received some", waiting, g.info.Name)}
}

// act decides the open items whose messages are free, and says whether any is left.
func (l *Ledger) act(a *acting, at moment) (open bool, _ error) {
	var unknown []queue.Address
	for i, address := range a.Addresses {
		if a.isOpen(i) && l.tracked[address] == nil {
			unknown = append(unknown, address)
		}
	}
	page, err := l.reader.Listed(l.id, unknown)
	if err != nil {
		return true, err
	}
	for i := range page {
		if d := &page[i]; a.Act != ActRetry || d.Retry.Waits(at.stamp) {
			l.admit(d, l.unscanned(d), at.now, at.stamp)
		}
	}
	closes := a.Series != 0 && l.keyed
	if closes {
		l.series.set(a.Series, at.now+seriesPatience, at.now)
	}
	for i, address := range a.Addresses {
		if !a.isOpen(i) {
			continue
		}
		switch e, by := l.tracked[address], (ref{a.call, i}); {
		case e == nil:
			by.resolve(plain(code.Skipped))
		case e.ack != nil || e.exp != nil || e.then != nil:
			open = true
		case e.live && (!a.TakeHeld || a.Consumer != "" && a.Consumer != e.consumer.name):
			a.out[i].Held, a.out[i].Holder = true, e.consumer.name
			by.resolve(plain(code.Skipped))
		case a.Act == ActRetry && !e.live && e.notBefore <= at.stamp && !e.isSuspect():
			by.resolve(plain(code.Skipped))
		default:
			if closes {
				l.series.close(e.flow)
			}
			l.decide(e, a.entryFor(e), at.now).join(by)
		}
	}
	return open, nil
}

func (a *acting) entryFor(e *entry) queue.ExpireEntry {
	switch a.Act {
	case ActRemove:
		return queue.ExpireEntry{Kind: queue.ExpireRemove}
	case ActBury:
		return queue.ExpireEntry{Kind: queue.ExpireDead, Attempts: e.attempts, Reason: cutReason(a.Reason)}
	}
	return queue.ExpireEntry{Kind: queue.ExpireRelease, Attempts: e.attempts}
}
