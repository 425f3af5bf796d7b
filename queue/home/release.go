package home

import (
	"context"
	"time"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// MaxHold bounds a hold.
const MaxHold = 12 * time.Hour

// Hold says what a release closes for the time of its delay.
type Hold uint8

// What a release can hold.
const (
	HoldNothing Hold = iota
	HoldKey          // the key of each message that has one
	HoldGroup        // the group; see AwaitHold for the other partitions
)

// ReleaseOptions change a release. The zero value is a plain Release.
type ReleaseOptions struct {
	// Delay is when the messages may come again: 0 to LongestNackDelay. A delay is recorded, and outlives the home.
	Delay time.Duration
	// Hold needs a Delay of at most MaxHold. It never ends a longer hold, and it outlives the home.
	Hold Hold
	// Unsent says that no consumer has got the messages, so their tokens go back to the rates.
	Unsent bool
	// Reason says why no handler could start the messages, and implies Unsent. A message becomes a dead letter once it
	// has been released with reasons for GiveUpAfter, which defaults to DefaultGiveUpAfter. Worker is as in NackItem.
	Reason      string
	GiveUpAfter time.Duration
	Worker      string
}

// ReleaseWith is Release with options. InvalidArgument refuses options that are out of bounds, and the hold of a key in
// a group that does not tell keys apart. The result of a delayed release has its NotBefore.
func (k *Keeper) ReleaseWith(ctx context.Context, group string, receipts []string, o ReleaseOptions) (
	[]ItemResult, error) {
	if err := k.checkRelease(group, o); err != nil {
		return nil, err
	}
	return k.settle(ctx, group, len(receipts), func(i int) string { return receipts[i] },
		func(l *Ledger, r Receipt, by ref, at moment) (code.Code, error) { return l.release(r, o, by, at), nil })
}

func (k *Keeper) checkRelease(group string, o ReleaseOptions) error {
	if o.Delay == 0 && o.Hold == HoldNothing {
		return nil
	}
	options := k.o.Reader.Meta().Options
	g, exists := k.o.Reader.GroupByName(group)
	switch longest := LongestNackDelay(options); {
	case o.Hold > HoldGroup:
		return code.New(code.InvalidArgument, "hold: %d is unknown: hold the key or the group", o.Hold)
	case o.Hold != HoldNothing && (o.Delay <= 0 || o.Delay > MaxHold):
		return code.New(code.InvalidArgument, "delay_ms: %d: a hold lasts as long as the delay, so give 1 to %d (12 h)",
			o.Delay.Milliseconds(), MaxHold.Milliseconds())
	case o.Delay < 0 || o.Delay > longest:
		return code.New(code.InvalidArgument, "delay_ms: %d, at most %d are allowed in this queue",
			o.Delay.Milliseconds(), longest.Milliseconds())
	case o.Hold == HoldKey && exists && options.Ordering != queue.OrderKey && !g.Config.ByKey():
		return code.New(code.InvalidArgument, "hold: group %q does not tell keys apart: make the group fair, give it "+
			"a limit per key, or hold the group", group)
	}
	return nil
}

// release gives a message back without counting. If nothing else changes, a lease that apply has no record of,
// and never will, is a matter of the ledger alone, unless the state lacks the tokens that it has spent.
//
// A release with a delay is always an Expire entry, which stores the delay at every format level.
func (l *Ledger) release(r Receipt, o ReleaseOptions, by ref, at moment) code.Code {
	e, c := l.heldBy(r, at.now)
	if c != 0 {
		if repeats(e, by, queue.ExpireRelease) || o.Reason != "" && repeats(e, by, queue.ExpireDead) {
			return 0
		}
		return c
	}
	x := e.release()
	if o.Delay > 0 {
		if at.stamp == 0 {
			return code.ClockSkew
		}
		x.NotBefore = stampAfter(at.stamp, o.Delay)
	}
	if l.limits.store.follow(at); o.Hold != HoldNothing {
		l.holdFor(e, o, at.now)
	}
	if o.Unsent || o.Reason != "" {
		l.refund(e, at.now)
	} else {
		x.UnhandledSince = 0 // A handler has had the message.
	}
	if o.Reason != "" && at.stamp != 0 && l.keepsHistory() {
		x = l.unhandled(e, x, o, at)
	}
	if x == e.release() && !l.limits.lacks(e.flow, at.now) && l.unrecorded(e) {
		l.giveBack(e, 0)
		return code.OK
	}
	l.decide(e, x, at.now).join(by)
	return 0
}
