package node

import (
	"context"
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// A shard starts at the format level of the first release and is raised by a command once its hosts can apply the new
// level. This file decides when, and keeps messages safe until then. docs/operate/upgrade.md has the operator's view.

// behind implements fleet. older is a full host that has reported an older version. Any full host counts, because a
// replica may move there. unheard is a host with a full replica of the shard that has not reported to this process.
func (n *Node) behind(shard uint64) (older, unheard uint64) {
	v := n.raft.Catalog()
	p, _ := v.Placement(shard)
	for _, h := range v.Hosts() {
		if h.ID == n.id || h.Role != catalog.HostFull {
			continue
		}
		holds := slices.ContainsFunc(p.Replicas, func(r catalog.Replica) bool {
			return r.HostID == h.ID && r.Birth != catalog.BirthWitness && r.State < catalog.ReplicaLost
		})
		switch level, reported := n.raft.Peers().FormatLevel(h.ID); {
		case level >= queue.MaxFormatLevel():
		case reported && (holds || v.HostState(h.ID) == catalog.HostActive):
			older = h.ID
		case !reported && (holds || time.Since(n.started) < startGrace):
			unheard = h.ID
		}
	}
	return older, unheard
}

// raiseLevel brings the shard to the newest format level if its hosts can apply that level.
func (d *desk) raiseLevel(ctx context.Context) error {
	if d.reader.Meta().FormatLevel >= queue.MaxFormatLevel() {
		return nil
	}
	if older, unheard := d.fleet.behind(d.shard); older != 0 || unheard != 0 {
		return nil
	}
	return d.proposeLevel(ctx)
}

// proposeLevel proposes the newest format level. An error has no effect that the caller's own call would notice.
func (d *desk) proposeLevel(ctx context.Context) error {
	used, level := d.reader.Meta().Last > 0, queue.MaxFormatLevel()
	_, err := d.proposed(ctx, &queue.Retention{Stamp: d.raft.Stamp(), FormatLevel: level, Binding: true})
	if err != nil {
		return notBegun(err)
	}
	if used {
		d.log.Info("format level raised: older versions cannot run this partition any more",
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
func (d *desk) mayImport(ctx context.Context, c *queue.Import) error {
	need := c.Level()
	if need <= d.reader.Meta().FormatLevel {
		return nil
	}
	switch older, unheard := d.fleet.behind(d.shard); {
	case older != 0:
		return code.New(code.LimitReached, "the backup has format level %d, which host %d cannot apply: "+
			"upgrade that host, and repeat the restore", need, older)
	case unheard != 0 && d.fleet.Alive(unheard):
		return code.New(code.Unavailable, "host %d has not reported its version yet: repeat after a pause", unheard)
	}
	return d.proposeLevel(ctx)
}

// atOldLevel does for a publish what apply does not do below queue.LevelLife, and returns the times to live to use.
// The queue's time to live becomes each message's own, which counts from the due time. The shard's clock, which moves
// by an hour a command, catches up if retention or a dedup id depends on that clock.
func (d *desk) atOldLevel(ctx context.Context, p *queue.Publish, ttls []time.Duration) ([]time.Duration, error) {
	meta := d.reader.Meta()
	if meta.FormatLevel >= queue.LevelLife {
		return ttls, nil
	}
	timed := meta.Options.RetainMs > 0 ||
		slices.ContainsFunc(p.Messages, func(m queue.Message) bool { return len(m.DedupID) > 0 })
	for timed && d.raft.Stamp() > d.reader.Meta().Clock+queue.Hour/2 {
		if _, err := d.proposed(ctx, &queue.Retention{Stamp: d.raft.Stamp()}); err != nil {
			return nil, notBegun(err)
		}
	}
	if meta.Options.TTLMs == 0 {
		return ttls, nil
	}
	own := slices.Repeat([]time.Duration{time.Duration(meta.Options.TTLMs) * time.Millisecond}, len(p.Messages))
	for i, ttl := range ttls {
		if ttl > 0 {
			own[i] = ttl
		}
	}
	return own, nil
}
