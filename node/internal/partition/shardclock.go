package partition

import (
	"context"
	"slices"
	"time"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// A shard's clock moves by at most an hour a command, so it lags after a long rest. Apply ends nothing by age until
// that clock has caught up.

// clockLags says whether the shard's clock is so far behind that the next command may be clamped.
func (p *Partition) clockLags(m queue.Meta) bool { return p.raft.Stamp() > m.Clock+queue.Hour/2 }

// catchUpClock brings the shard's clock near the host's, before a publish that depends on that clock.
func (p *Partition) catchUpClock(ctx context.Context) error {
	for p.clockLags(p.reader.Meta()) {
		if _, err := p.proposed(ctx, &queue.Retention{Stamp: p.raft.Stamp()}); err != nil {
			return notBegun(err)
		}
	}
	return nil
}

// keepsTooLong says whether only the lag of the shard's clock keeps the messages that a first group has skipped. They
// would take the room of a publish.
func (p *Partition) keepsTooLong(m queue.Meta) bool {
	return m.KeptTo != 0 && m.KeptUntil <= p.raft.Stamp() && p.clockLags(m)
}

// shardTime is the present, as far as the shard's format level supports it.
func (p *Partition) shardTime() host.ShardTime {
	t := p.raft.Time()
	t.OldLevel = (t.Lead() > 0 || t.InDoubt()) && p.reader.Meta().FormatLevel < queue.LevelKeep
	return t
}

// ClockAheadMs returns how far the shard's clock is ahead of the hosts'; 0 if that is no more than usual.
func (p *Partition) ClockAheadMs() uint64 {
	t := p.raft.Time()
	if t.Stamp == 0 {
		return 0
	}
	t.Stamp = max(t.Stamp, p.reader.Meta().Clock) // The host does not follow the clock of a cold shard.
	return uint64(t.Lead().Milliseconds())
}

// waitsAhead says whether messages wait for a clock that is ahead. That clock would stand while the shard is cold.
func (p *Partition) waitsAhead() bool {
	retries := func(g queue.GroupInfo) bool { return g.Counters.Retrying > 0 }
	return p.raft.Time().Lead() > 0 &&
		(p.reader.Meta().Counters.Delayed > 0 || slices.ContainsFunc(p.reader.Groups(), retries))
}

// needsSureTime refuses an act that counts from the present, if a corrected clock might put that present long ago.
func (p *Partition) needsSureTime() error {
	if p.raft.AwaitWall(); p.raft.Time().InDoubt() {
		return code.New(code.ClockSkew, "the hosts have not agreed on the time: start the hosts that are down or fix "+
			"the wrong clock, and repeat the call; see RB-17 of the runbook")
	}
	return nil
}

// mayDelay refuses a delay that has no time to count from. The wall clock may be far ahead, and the shard's clock may
// be as far behind as the machine was off.
func (p *Partition) mayDelay(delays ...time.Duration) error {
	if !slices.ContainsFunc(delays, func(d time.Duration) bool { return d > 0 }) || !p.raft.Time().Suspect {
		return nil
	}
	return &code.Error{Code: code.ClockSkew, Effect: code.EffectNone, RetryAfterMs: 500,
		Text: "the machine has just booted, and its clock is not confirmed, so a delay cannot begin: repeat the " +
			"call, or give a due time; see RB-17 of the runbook"}
}
