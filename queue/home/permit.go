package home

import (
	"context"
	"time"

	"github.com/tierq/tierq/queue/code"
)

// A worker takes messages from all partitions, so only one partition of a queue may deliver an isolated suspect at a
// time. That partition has the group's *permit*, which the home in partition 0 grants for a few seconds. The other
// homes tell it of their crashes. All of this is in memory: after a change of home, two suspects may overlap once.

const (
	permitLife = 3 * time.Second
	// permitPoll is the time between two requests of one home.
	permitPoll = 500 * time.Millisecond
)

// PermitRequest asks for the permit or renews it. Without Want and InUse, it gives the permit back.
type PermitRequest struct {
	Partition uint32
	// Want says that an isolated suspect waits, and InUse that one is leased.
	Want, InUse bool
	// Impatient asks for the permit although the crashes have not stopped.
	Impatient bool
	// QuietIn is the time after which the crashes in this partition count as over.
	QuietIn time.Duration
}

// permit is a partition's side of the permit.
type permit struct {
	needed bool          // the queue has several partitions
	until  time.Duration // it may be used before this time
	held   bool          // partition 0 may think that this partition has it
	told   time.Duration // the quietAt that partition 0 knows
	asking bool
	askAt  time.Duration
}

func (p *permit) allows(now time.Duration) bool { return !p.needed || now < p.until }

// grantor is the side of partition 0.
type grantor struct {
	holder uint32
	until  time.Duration
	usedAt time.Duration // when the holder got the permit, or last had a suspect leased
	// deniedAt is when another partition has last asked in vain.
	deniedAt time.Duration
	quietAt  time.Duration
	// openAt is when the permits of an earlier home have ended.
	openAt time.Duration
}

// serve says whether the partition may deliver an isolated suspect for the next permitLife.
func (g *grantor) serve(r PermitRequest, now time.Duration) bool {
	g.quietAt = max(g.quietAt, now+min(r.QuietIn, maxQuietWait))
	taken := now < g.until
	mine, quiet := taken && g.holder == r.Partition, now >= g.openAt && (now >= g.quietAt || r.Impatient)
	switch {
	case taken && !mine:
		if r.Want {
			g.deniedAt = now
		}
		return false
	case r.InUse:
		g.holder, g.until, g.usedAt = r.Partition, now+permitLife, now
		return quiet
	case !r.Want:
		g.until = 0
		return false
	case !quiet, mine && now > g.usedAt+permitLife && now < g.deniedAt+permitLife: // It has no consumer, and others wait.
		return false
	case !mine:
		g.holder, g.usedAt = r.Partition, now
	}
	g.until = now + permitLife
	return true
}

// GrantPermit serves a request at the group's home in partition 0. Errors are those of Act.
func (k *Keeper) GrantPermit(ctx context.Context, name string, r PermitRequest) (granted bool, err error) {
	err = k.withLedger(ctx, name, func(g *group) error {
		granted = g.led.grantor.serve(r, k.o.Boot())
		return nil
	})
	return granted, err
}

// placePermit notes whether the queue has got further partitions. That matters only after a loss.
func (g *group) placePermit() {
	if s := &g.led.suspects; !s.permit.needed && s.quietAt != 0 {
		s.permit.needed = g.needsPermit()
	}
}

func (g *group) needsPermit() bool {
	_, canAsk := g.k.o.Siblings.(PermitAsker)
	return canAsk && g.k.o.Siblings.Count() > 1
}

// tendPermit sends the next request to partition 0, if there is something to ask or to tell. It returns when to look
// again.
func (g *group) tendPermit(now time.Duration) (again time.Duration) {
	l := g.led
	s, p := &l.suspects, &l.suspects.permit
	if s.awaitQuiet(now); !p.needed || p.asking {
		return never
	}
	r := PermitRequest{InUse: s.out[isolatedLosses] > 0, Impatient: s.impatient(now), QuietIn: max(s.quietAt-now, 0)}
	r.Want = s.isolated.peek() != nil && s.mayIsolate(now) && now < l.picked+maxQuietWait
	if s.unproven() {
		r.QuietIn = max(r.QuietIn, permitLife)
	}
	switch news := s.quietAt > max(p.told, now) || s.unproven(); {
	case !news && !r.Want && !r.InUse && !p.held:
		return never
	case now < p.askAt:
		return p.askAt
	case !r.Want && !r.InUse:
		p.until = 0
	}
	name, quietAt := g.info.Name, s.quietAt
	r.Partition = l.reader.Meta().Options.Partition
	p.asking = g.k.spawn(func() {
		granted, err := g.k.o.Siblings.(PermitAsker).AskPermit(g.k.ctx, name, r)
		if code.Is(err, code.UnknownGroup) { // The group has only some partitions, and must not stall in those.
			granted, err = r.Want || r.InUse, nil
		}
		g.mu.Lock()
		defer g.mu.Unlock()
		p.asking, p.askAt, p.held, p.until = false, g.k.o.Boot()+permitPoll, r.Want || r.InUse, 0
		if err == nil {
			p.told = quietAt
		}
		if granted { // The rest of the permit's life is for the request that says that it is in use.
			p.until = now + permitLife - 2*permitPoll
		}
		g.pump()
	})
	return never
}
