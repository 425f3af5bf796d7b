package home

import (
	"context"
	"time"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// Siblings reaches a group's homes in all partitions of a keeper's queue. It is safe for concurrent use, and bounds the
// time of its calls.
type Siblings interface {
	// Count counts the partitions, also those that are not open yet. It does not block.
	Count() int
	// TakeTokens calls GrantTokens at the home in partition 0.
	TakeTokens(ctx context.Context, group string, r TokenRequest) (TokenGrant, error)
	// SendHold calls CopyHold at the home in a partition, with the keeper's partition as the source.
	SendHold(ctx context.Context, group string, to int) error
}

// PermitAsker is what Siblings may offer too. Without it, each partition isolates its suspects by itself.
type PermitAsker interface {
	// AskPermit calls GrantPermit at the home in partition 0.
	AskPermit(ctx context.Context, group string, r PermitRequest) (bool, error)
}

// SharesRates says whether a partition's groups take the tokens of their rates from partition 0. Below queue.LevelKeep
// a home may be on an older host, so each partition keeps to an equal share.
func SharesRates(m *queue.Meta) bool {
	return m.FormatLevel >= queue.LevelKeep && (m.Options.Partitions > 1 || m.Options.Partition > 0)
}

// GroupLimit is a group's token bucket and hold in one partition, at one moment.
type GroupLimit struct {
	// Paced says that the group has a rate. Its bucket has Tokens, or else gets one in NextIn.
	Paced  bool
	Tokens uint32
	NextIn time.Duration
	// HeldFor is the rest of the group's hold.
	HeldFor time.Duration
}

// GroupLimit describes a group at its home. Errors are those of Ack.
func (k *Keeper) GroupLimit(name string) (GroupLimit, error) {
	g, err := k.group(name)
	if err != nil {
		return GroupLimit{}, err
	}
	g.mu.Lock()
	defer g.mu.Unlock()
	if err := g.enter(); err != nil {
		return GroupLimit{}, err
	}
	if g.led == nil {
		return StoredGroupLimit(k.o.Reader, g.info, k.o.Stamp())
	}
	return g.led.limits.groupLimit(k.o.Boot()), nil
}

// StoredGroupLimit is the GroupLimit that a new home would start with.
func StoredGroupLimit(r queue.Reader, g queue.GroupInfo, stamp queue.Stamp) (GroupLimit, error) {
	if stamp == 0 {
		return GroupLimit{}, code.New(code.ClockSkew, "")
	}
	t := newLimiter(g.Config.Limits, 1, 0)
	err := t.restore(r, g, moment{stamp: stamp})
	return t.groupLimit(0), err
}

func (t *limiter) groupLimit(now time.Duration) GroupLimit {
	b, p := &t.group, t.groupPace
	return GroupLimit{
		Paced: p.interval != 0, Tokens: uint32(p.room(b.fullAt, now)), NextIn: max(b.fullAt-p.slack-now, 0),
		HeldFor: max(b.heldUntil-now, 0),
	}
}

// joinSiblings prepares the limiter of a new ledger, before that reads its stored bucket.
func (g *group) joinSiblings(l *Ledger) {
	if g.k.o.Siblings == nil {
		return
	}
	meta, now := g.k.o.Reader.Meta(), g.k.o.Boot()
	if SharesRates(&meta) {
		l.limits = newLimiter(g.info.Config.Limits, 1, now)
	}
	l.limits.hasSiblings, l.suspects.permit.needed = true, g.needsPermit()
	l.limits.place(&meta, now)
}

// place takes up the number of partitions and the format level, which decide where the group's tokens come from.
func (t *limiter) place(m *queue.Meta, now time.Duration) {
	if !t.hasSiblings || !SharesRates(m) {
		t.divide(m.Options.Partitions, now)
		return
	}
	if t.divide(1, now); t.supply == nil && t.groupPace.interval != 0 {
		t.supply = &tokenSupply{partition: m.Options.Partition}
	}
}

// callsSiblings says whether tokens or a hold are on their way between this partition and another one.
func (l *Ledger) callsSiblings() bool {
	return l.limits.supply != nil && l.limits.supply.asking || len(l.spread.missing(l.spread.until)) > 0
}
