package home

import (
	"context"
	"time"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// Every partition stores a group's hold, so no delivery has to ask for it. The home that took the release sends the
// hold until each partition has it. Every home of partition 0 does the same, in case that home ends first.

// holdRetry is the pause before a hold is sent again. It is shorter than an election, and than the wait of a new home.
const holdRetry = 100 * time.Millisecond

// holdSpread is how far a group's hold has reached the other partitions.
type holdSpread struct {
	until time.Duration // the end of the hold that they must get
	to    []*holdCopy   // by partition
	lifts uint64        // counts the calls that lift the hold here
}

type holdCopy struct {
	until   time.Duration // the partition has stored this hold
	sending bool
}

// lift stops the sending, and refuses the copies that are being read.
func (s *holdSpread) lift() { *s = holdSpread{lifts: s.lifts + 1} }

// missing lists the partitions that may lack a hold.
func (s *holdSpread) missing(until time.Duration) (partitions []int) {
	for p, c := range s.to {
		if c.until < until {
			partitions = append(partitions, p)
		}
	}
	return partitions
}

// spreadHold sends the group's hold to the partitions that lack it.
func (g *group) spreadHold(now time.Duration) {
	s, held := &g.led.spread, g.led.limits.group.heldUntil
	if now >= held || g.k.o.Siblings == nil {
		s.to = nil
		return
	}
	meta := g.k.o.Reader.Meta()
	if meta.Options.Partition == 0 {
		s.until = held
	}
	if now >= s.until || meta.FormatLevel < queue.LevelKeep {
		s.to = nil
		return
	}
	n := g.k.o.Siblings.Count() // A cancelled growth lowers it.
	for s.to = s.to[:min(n, len(s.to))]; len(s.to) < n; {
		s.to = append(s.to, &holdCopy{})
	}
	name, until := g.info.Name, s.until
	for _, p := range s.missing(until) {
		if c := s.to[p]; p == int(meta.Options.Partition) {
			c.until = never
		} else if !c.sending {
			c.sending = g.k.spawn(func() { g.sendHold(name, p, c, until) })
		}
	}
}

func (g *group) sendHold(name string, to int, c *holdCopy, until time.Duration) {
	err := g.k.o.Siblings.SendHold(g.k.ctx, name, to)
	done := err == nil || code.Is(err, code.UnknownGroup) // A growth copies the hold with the group.
	if !done {
		select {
		case <-time.After(holdRetry):
		case <-g.k.ctx.Done():
		}
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if c.sending = false; done {
		c.until = until
	}
	g.pump()
}

// AwaitHold waits until all partitions have stored the hold of the releases so far. If ctx or the home ends first, it
// returns an error, and the partitions that it knows to lack the hold.
func (k *Keeper) AwaitHold(ctx context.Context, name string) (missing []int, err error) {
	if k.o.Siblings == nil || k.o.Siblings.Count() <= 1 {
		return nil, nil
	}
	err = k.withLedger(ctx, name, func(g *group) error {
		l, until := g.led, g.led.spread.until
		return g.await(ctx, false, func() (bool, error) {
			if missing = l.spread.missing(until); len(missing) > 0 && g.led != l {
				return false, g.changedMeanwhile()
			}
			return len(missing) == 0, nil
		})
	})
	return missing, err
}

// CopyHold stores the hold that a group has in another partition. read returns the rest of that hold. The hold is read
// from here, and not sent along, so that a late call cannot bring back a lifted hold. Errors are those of Act and read.
func (k *Keeper) CopyHold(ctx context.Context, name string, read func() (time.Duration, error)) error {
	return k.withLedger(ctx, name, func(g *group) error {
		l, lifts, asked := g.led, g.led.spread.lifts, k.o.Boot()
		g.mu.Unlock()
		rest, err := read()
		g.mu.Lock()
		if err != nil || rest <= 0 {
			return err
		}
		if g.led != l || l.spread.lifts != lifts {
			return g.changedMeanwhile()
		}
		if b, now := &l.limits.group, k.o.Boot(); b.heldUntil < asked+rest {
			var origin *holdOrigin
			if now < b.heldUntil && asked+rest < b.heldUntil+k.o.HomeLease { // It is this hold, a little later.
				origin = b.hold
			}
			l.limits.hold(0, origin, now+min(rest, MaxHold), now)
		}
		return g.saveLimits(ctx, 0)
	})
}
