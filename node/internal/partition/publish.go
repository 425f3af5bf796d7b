package partition

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/address"
	"github.com/tierq/tierq/node/internal/memory"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// Publish goes through the batcher at the leader's host; any other host names that one. A publish that finds no leader,
// or meets a hand-over, is held for a while. The caller adds the number of partitions to the reply.
func (p *Partition) Publish(ctx context.Context, r api.Publish) (api.PublishReply, error) {
	size := publishSize(&r.Publish)
	placed, queued := false, r.Queued
	if queued != nil {
		queued = func() { placed = true; r.Queued() }
	}
	for tries := 1; ; tries++ {
		if err := p.awaitLead(ctx, size); err != nil {
			return api.PublishReply{}, err
		}
		out := p.publish(ctx, r.Publish, r.Delays, r.TTLs, queued)
		if errors.Is(out.err, errPaused) {
			continue
		}
		// The leader has changed under the proposal. If a stream's later publishes have gone on, this one cannot follow.
		e := code.Of(out.err)
		if e == nil || e.Code != code.NoLeader || e.Effect != code.EffectNone || placed || tries >= publishTries {
			return p.reply(&r.Publish, out)
		}
	}
}

// publishTries bounds how often a publish looks for the leader.
const publishTries = 3

// awaitLead returns nil if this host leads and does not hand over. Otherwise its error names the leader, if there is
// one.
func (p *Partition) awaitLead(ctx context.Context, size int) error {
	if err := p.awaitResume(ctx, size); err != nil {
		return err
	}
	leader, host, err := p.awaitLeader(ctx, size)
	if err == nil && leader != p.self {
		return p.fleet.Elsewhere(host, &code.Error{Code: code.StaleLeader, Effect: code.EffectNone,
			RetryAfterMs: 50, Text: "this host does not lead the partition: go to the leader that the details name"})
	}
	return err
}

// Begin is Publish without a wait: done gets the outcome later, and must not block. Begin returns false, and does
// nothing, if the publish would have to wait or be refused. The caller then calls Publish.
//
// The publish is dropped if ctx has ended or the deadline has passed when its turn comes.
func (p *Partition) Begin(ctx context.Context, r *api.Publish, deadline time.Time,
	done func(api.PublishReply, error)) bool {
	leader, _, _, known := p.raft.Leader()
	if !known || leader != p.self || !p.configured.Load() || p.raft.Wall() == 0 {
		return false
	}
	if meta := p.reader.Meta(); meta.FormatLevel < max(queue.LevelLife, r.Publish.Level()) || p.keepsTooLong(meta) {
		return false
	}
	p.heardOfLeader()
	strict, err := p.admit(&r.Publish, r.Delays, p.raft.InSync)
	if err != nil {
		return false
	}
	pp := &pendingPublish{publish: r.Publish, delays: r.Delays, ttls: r.TTLs, stream: ctx, deadline: deadline}
	pp.done = func(out publishOutcome) { done(p.reply(&pp.publish, p.confirm(out, strict))) }
	return p.batcher.add(pp) == nil
}

// reply counts a publish's outcome, and words it for the caller.
func (p *Partition) reply(pub *queue.Publish, out publishOutcome) (api.PublishReply, error) {
	if out.err != nil {
		return api.PublishReply{}, out.err
	}
	if c := out.result.Code; c != code.OK {
		return api.PublishReply{}, &code.Error{Code: c, Effect: code.EffectNone, RetryAfterMs: RetryAfter(c)}
	}
	p.metrics.countPublish(pub, out.result)
	self, _ := p.fleet.View().Host(p.host)
	return api.PublishReply{
		Result: out.result, Shard: p.shard, Index: out.index, DataCopies: uint32(out.copies),
		LeaderHost: p.host, LeaderAPI: address.Told(self.ClientAddr), Warning: uint32(p.warning(out.copies)),
	}, nil
}

// RetryAfter is the pause, in milliseconds, before a publish that apply has refused is repeated.
func RetryAfter(c code.Code) uint32 {
	if c.Info().Class == code.ClassTransient {
		return 100
	}
	return 0
}

// publish sends a publish through the batcher, after the shard has its options.
func (p *Partition) publish(ctx context.Context, pub queue.Publish, delays, ttls []time.Duration, queued func()) publishOutcome {
	if !p.configured.Load() {
		if err := p.configure(ctx); err != nil {
			return publishOutcome{err: err}
		}
	}
	// A message's life begins at this host's time, so the first comparison of clocks after a start comes first.
	p.raft.AwaitWall()
	strict, err := p.admit(&pub, delays, func() int { return p.awaitInSync(ctx) })
	if level := pub.Level(); err == nil {
		err = p.needLevel(ctx, level, api.PublishFieldsOf(level))
	}
	if err == nil && p.keepsTooLong(p.reader.Meta()) {
		err = p.catchUpClock(ctx)
	}
	if err == nil {
		ttls, err = p.atOldLevel(ctx, &pub, ttls)
	}
	if err != nil {
		return publishOutcome{err: err}
	}
	return p.confirm(p.batcher.Publish(ctx, pub, delays, ttls, queued), strict)
}

// admit returns why a publish must not be proposed, or whether it needs two copies. inSync counts the full replicas.
//
// Every publish goes through admit before its proposal and through confirm after it, whether Publish or Begin took it.
func (p *Partition) admit(pub *queue.Publish, delays []time.Duration, inSync func() int) (strict bool, err error) {
	// Checked alone: in a batch, one bad publish would fail those of others.
	if err := queue.Validate(&queue.Enqueue{Stamp: 1, Publishes: []queue.Publish{*pub}}); err != nil {
		return false, err
	}
	if err := p.hint(pub, delays); err != nil {
		return false, p.fence.or(err)
	}
	if err := p.mayDelay(delays...); err != nil {
		return false, err
	}
	if low := p.raft.LowSpace(); low != 0 {
		return false, &code.Error{
			Code: code.StorageHighWatermark, Effect: code.EffectNone, RetryAfterMs: 1000,
			Text: fmt.Sprintf("the disk of host %d is nearly full: publishes are refused and consumers go on; consume, purge, or add space", low),
		}
	}
	if low := p.raft.LowMemory(); low != 0 {
		return false, memory.Refusal(low, "publishes")
	}
	strict = p.reader.Meta().Options.Durability == queue.DurabilityStrict
	if strict && (inSync() < 2 || p.lastCopyStops()) {
		return false, tooFewCopies()
	}
	if p.recentQuorum() == QuorumReadOnly {
		return false, p.readOnly()
	}
	return strict, nil
}

// confirm withholds the OK of a committed publish if the replica is in doubt, or a strict queue lacks its second copy.
func (p *Partition) confirm(out publishOutcome, strict bool) publishOutcome {
	if out.err == nil && p.fence.isClosed() {
		return publishOutcome{err: doubted()}
	}
	if out.err == nil && strict && out.copies < 2 {
		// It is stored, but not as the queue demands: only a repeat can tell when it is.
		out.err = code.Maybe(code.QuorumLost, nil, "stored on one disk only, and the queue is strict: repeat with the same producer id and seq")
	}
	return out
}

// hint refuses early what apply would refuse, and what apply cannot know.
func (p *Partition) hint(pub *queue.Publish, delays []time.Duration) error {
	meta := p.reader.Meta()
	if meta.Retired {
		return code.New(code.QueueRetired, "")
	}
	for i := range pub.Messages {
		if pub.Messages[i].Priority != 0 && meta.Options.Ordering == queue.OrderKey {
			return code.New(code.InvalidArgument, "messages[%d].priority: a queue with key order has no priorities: "+
				"leave it out, or use a queue without key order and a group with --max-in-flight-per-key 1", i)
		}
		if n := len(pub.Messages[i].Body); n > int(meta.Options.MaxBodyBytes) {
			return code.New(code.TooLarge, "messages[%d].body: %d bytes, this queue allows %d: send less, or raise the queue's max body bytes", i, n, meta.Options.MaxBodyBytes)
		}
	}
	if pub.Whole { // The letters have passed the check.
		return nil
	}
	return p.checkDue(&meta.Options, pub, delays)
}

// LeaderHold is for how long publishes are held once one has found its partition without a leader: an election takes a second at most where a
// quorum is. A caller with less time waits for half of it, so that it still hears why.
const LeaderHold = 1500 * time.Millisecond

// leaderlessAgain is when publishes are held anew: nobody says that a leader was silent for a while and is back.
const leaderlessAgain = time.Minute

// awaitLeader returns the replica that leads the shard, and its host. While none is known, or only one whose host is
// silent, it waits for another one, and then fails with NO_LEADER: a client that repeats meanwhile would learn later of
// it. Once LeaderHold is over nothing is held until there is a leader again: who asks a host that is cut off should ask
// another one at once. What is held is bounded as what waits for its turn is; size is what the publish adds to it.
// Nothing is held while no election can succeed.
//
// LeaderHold counts from the first such publish, so a host that is cut off does not delay every call.
func (p *Partition) awaitLeader(ctx context.Context, size int) (leader queue.ReplicaID, host uint64, err error) {
	for first := true; ; first = false {
		changed := p.fleet.Changed()
		leader, host, _, ok := p.raft.Leader()
		if ok && (leader == p.self || p.fleet.Works(host) && !p.fleet.HandsOn(host, p.shard)) {
			p.heardOfLeader()
			return leader, host, nil
		}
		if lost := p.fleet.NoQuorum(p.shard); lost != nil {
			return 0, 0, lost
		}
		if first {
			held := p.held.Add(int64(size))
			defer p.held.Add(-int64(size))
			wait := p.mayHold()
			if held > queuedBytes || wait <= 0 {
				return 0, 0, noLeaderYet()
			}
			if end, ok := ctx.Deadline(); ok {
				wait = min(wait, time.Until(end)/2)
			}
			var cancel context.CancelFunc
			ctx, cancel = context.WithTimeout(ctx, wait)
			defer cancel()
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return 0, 0, noLeaderYet()
		}
	}
}

// mayHold is how much longer publishes are held that find no leader, as this one does.
func (p *Partition) mayHold() time.Duration {
	now := int64(p.boot())
	since := p.leaderless.Load()
	if since == 0 || time.Duration(now-since) > leaderlessAgain {
		p.leaderless.CompareAndSwap(since, max(now, 1))
		return LeaderHold
	}
	return LeaderHold - time.Duration(now-since)
}

func (p *Partition) heardOfLeader() {
	if p.leaderless.Load() != 0 {
		p.leaderless.Store(0)
	}
}

func noLeaderYet() error {
	return &code.Error{Code: code.NoLeader, Effect: code.EffectNone, RetryAfterMs: 100}
}
