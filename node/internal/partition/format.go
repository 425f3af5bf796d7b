package partition

import (
	"context"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// A shard starts at the format level of the first release and is raised by a command once its hosts can apply the new
// level. This file decides when, and keeps messages safe until then. docs/operate/upgrade.md has the operator's view.

// raiseLevel brings the shard to the newest format level that its hosts can apply: this version's, or a release's.
func (p *Partition) raiseLevel(ctx context.Context) error {
	levels := [...]uint32{queue.MaxFormatLevel(), queue.LevelKeep, queue.LevelCollect, queue.LevelDispatch}
	for _, level := range levels {
		if p.reader.Meta().FormatLevel >= level {
			break
		}
		if older, unheard := p.fleet.Behind(p.shard, level); older == 0 && unheard == 0 {
			return p.proposeLevel(ctx, level)
		}
	}
	return nil
}

// proposeLevel proposes a format level. An error has no effect that the caller's own call would notice.
func (p *Partition) proposeLevel(ctx context.Context, level uint32) error {
	used := p.reader.Meta().Last > 0
	_, err := p.proposed(ctx, &queue.Retention{Stamp: p.raft.Stamp(), FormatLevel: level, Binding: true})
	if err != nil {
		return notBegun(err)
	}
	if used {
		p.log.Info("format level raised: older versions cannot run this partition any more",
			event.Is("format-raised"), zap.Uint32("format_level", level))
	}
	return nil
}

// notBegun turns the unknown outcome of a step that prepares a call into a refusal of the call, which was not tried.
func notBegun(err error) error {
	if code.Is(err, code.QuorumLost) {
		return &code.Error{Code: code.NoLeader, Effect: code.EffectNone, RetryAfterMs: 200, Cause: err}
	}
	return err
}

// mayImport raises the shard to the level that a chunk of a backup needs, or refuses the chunk. A host that is down
// does not hold up a restore: if that host returns with an older version, its replica stops.
func (p *Partition) mayImport(ctx context.Context, c *queue.Import) error {
	need := c.Level()
	if need <= p.reader.Meta().FormatLevel {
		return nil
	}
	switch older, unheard := p.fleet.Behind(p.shard, need); {
	case older != 0:
		return code.New(code.LimitReached, "the backup has format level %d, which host %d cannot apply: "+
			"upgrade that host, and repeat the restore", need, older)
	case unheard != 0 && p.fleet.Alive(unheard):
		return code.New(code.Unavailable, "host %d has not reported its version yet: repeat after a pause", unheard)
	}
	return p.proposeLevel(ctx, max(need, queue.LevelDispatch))
}

// atOldLevel does for a publish what apply does not do below queue.LevelLife, and returns the times to live to use.
// The queue's time to live becomes each message's own, which counts from the due time. The shard's clock, which moves
// by an hour a command, catches up if retention or a dedup id depends on that clock.
func (p *Partition) atOldLevel(ctx context.Context, pub *queue.Publish, ttls []time.Duration) ([]time.Duration, error) {
	meta := p.reader.Meta()
	if meta.FormatLevel >= queue.LevelLife {
		return ttls, nil
	}
	timed := meta.Options.RetainMs > 0 ||
		slices.ContainsFunc(pub.Messages, func(m queue.Message) bool { return len(m.DedupID) > 0 })
	if timed {
		if err := p.catchUpClock(ctx); err != nil {
			return nil, err
		}
	}
	if meta.Options.TTLMs == 0 {
		return ttls, nil
	}
	own := slices.Repeat([]time.Duration{time.Duration(meta.Options.TTLMs) * time.Millisecond}, len(pub.Messages))
	for i, ttl := range ttls {
		if ttl > 0 {
			own[i] = ttl
		}
	}
	return own, nil
}
