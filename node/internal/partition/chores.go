package partition

import (
	"cmp"
	"context"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/queue"
)

const (
	// choreEvery is how often a shard that moves is asked for chores, choreRest one that does not.
	choreEvery = 500 * time.Millisecond
	choreRest  = 30 * time.Second
	// choreCommands bounds the commands of one step. They commit together, so a slow commit does not set the pace.
	choreCommands = 8
	// worthRemoving is how many messages a call of Chores must find to count as more than reading.
	worthRemoving = queue.MaxHousekeeping / 8
	// linePatience is how long finished messages wait for the line, which removes them at less cost.
	linePatience = 1400 * time.Millisecond
	// A partition that passes many bytes moves its line about once for each lineBytes, but at most every leastLinePause.
	// The store then drops most of its messages in memory, and never writes them to a table.
	lineBytes      = 4 << 20
	leastLinePause = 40 * time.Millisecond
	// maxRecordWaitMs bounds how long expiry waits for a group to record its leases; recordCommitMs is added for the
	// commit of the record.
	maxRecordWaitMs = 10_000
	recordCommitMs  = 500
)

// patience holds the collection of finished messages back while the line may still reach them.
type patience struct {
	finished queue.Address // 0: nothing waits
	since    time.Time
}

// ripe takes the shard's chores, and returns the address up to which finished messages have waited long enough.
func (p *patience) ripe(c *queue.Chores, line queue.Address, now time.Time) queue.Address {
	was := p.finished
	passed := was <= c.Line || was <= line && c.Finished > line
	if was != 0 && !passed && c.Finished != 0 && now.Sub(p.since) < linePatience {
		return 0
	}
	p.finished, p.since = c.Finished, now
	if passed || c.Finished == 0 {
		return 0
	}
	return was
}

// step is the chores that a housekeeper proposes together.
type step struct {
	commands []*queue.Retention
	line     queue.Address // that the first command asks for
	more     bool          // work is left beside the look for expired messages
	sifts    bool          // the first command sifts
	fruitful bool          // that look removes enough to go on at full pace
	cost     time.Duration
}

// chores proposes what the state says is to be done: moving the line, collecting what is finished, finishing what has
// expired, forgetting, and dropping what a log-mode queue need not keep. While work is left, the steps follow each
// other at the host's Pace. Otherwise the state is asked once a choreEvery while something moves, and once a choreRest
// when nothing does, for what runs out by time.
//
// Every command also forgets old dedup ids, operations and producers. Housekeeping does so only if no command comes.
//
// A deleted group's records and a deleted queue need no housekeeping, because range deletions remove them at once.
func (k *housekeeper) chores(ctx context.Context) {
	now := time.Now()
	if !k.due(now) {
		return
	}
	k.moved.Store(false)
	since := now.Sub(k.lastChores)
	k.lastChores, k.nextChores, k.hurried = now, now.Add(choreEvery), false
	meta := k.reader.Meta()
	line := meta.Line
	s, err := k.plan(now, line)
	k.clean = resting{}
	if err != nil {
		k.metrics.choreErrors.Inc()
		k.log.Error("the state cannot be read for housekeeping", zap.Error(err))
		k.nextChores = now.Add(choreRest)
		return
	}
	if k.from == 0 {
		k.nextRest = now.Add(choreRest)
	}
	if k.from == 0 && len(s.commands) == 0 && k.noteClean(meta.Applied) != nil {
		k.clean = resting{}
	}
	if err := k.proposeAll(ctx, s.commands); err != nil {
		k.moved.Store(true)
		k.metrics.choreErrors.Inc()
		k.log.Debug("housekeeping not proposed", zap.Error(err))
		return
	}
	after := k.reader.Meta()
	reached, freed := after.Line, removedBytes(&after.Counters)-removedBytes(&meta.Counters)
	if s.sifts && k.unsiftedUpTo(meta.Last) { // A bound has cut the step short, so it has cost more than most.
		s.more, s.cost = true, max(s.cost, min(time.Since(now), siftCost))
	}
	switch now = time.Now(); {
	case s.more, line < reached && reached < s.line, k.from != 0 && s.fruitful:
		k.nextChores, k.hurried = now.Add(k.pace.afterRemoving(now, s.cost)), true
	case k.from != 0:
		k.nextChores, k.hurried = now.Add(k.pace.afterReading(now, s.cost)), true
	case reached > line && linePause(since, freed) < choreEvery:
		k.nextChores, k.hurried = now.Add(linePause(since, freed)), true
	}
}

func removedBytes(c *queue.Counters) int64 { return int64(c.PublishedBytes - c.Bytes) }

// linePause is the time in which lineBytes are finished, if so many bytes were finished since the last step.
//
// The shorter pause applies above 8 MiB/s.
func linePause(since time.Duration, bytes int64) time.Duration {
	return max(min(since, choreEvery)*lineBytes/time.Duration(max(bytes, 1)), leastLinePause)
}

// plan asks the state for one step.
//
// One step removes finished messages in any number of whole buckets, or by one step of collection. It removes expired
// messages in up to 8 commands of 1,024 messages or 8 MiB. Beyond a log's retention, it removes any number of messages
// in place, or 16,384 parked ones. Below format level 7, it parks up to 512 stragglers. queue/DESIGN.md#words has these
// terms.
func (k *housekeeper) plan(now time.Time, line queue.Address) (s step, err error) {
	for first := true; first || s.fruitful && k.from > 1 && len(s.commands) < choreCommands; first = false {
		c, err := k.reader.Chores(k.expiryTime(), k.from)
		if err != nil {
			return s, err
		}
		k.from, k.again = c.Next, c.Again
		s.fruitful = len(c.Reclaim) >= worthRemoving || c.ReclaimBytes >= queue.MaxCommandMessageBytes
		if first {
			c.Finished = k.patience.ripe(&c, line, now)
			s.line, s.more, s.sifts = c.Line, c.More || c.Finished != 0, c.Sift
		} else {
			c = queue.Chores{Reclaim: c.Reclaim}
		}
		if !c.Empty() {
			s.commands = append(s.commands, c.Retention(k.raft.Stamp()))
		}
	}
	s.cost = time.Since(now) + time.Duration(len(s.commands))*commandCost
	return s, nil
}

// proposeAll proposes commands in order, and waits for all of them.
func (k *housekeeper) proposeAll(ctx context.Context, commands []*queue.Retention) (err error) {
	k.metrics.chores.Add(float64(len(commands)))
	if len(commands) == 0 {
		return nil
	}
	last := len(commands) - 1
	for _, c := range commands[:last] {
		raw, failure := queue.EncodeCommand(nil, c)
		if err = cmp.Or(err, failure); failure == nil {
			// The messages of a command that fails are found again.
			k.raft.ProposeAsync(raw, proposeTimeout, func(queue.Result, int, error) {})
		}
	}
	_, failure := k.propose(ctx, commands[last])
	return cmp.Or(err, failure)
}

// due says whether the state is to be asked now.
func (k *housekeeper) due(now time.Time) bool {
	if now.Before(k.nextChores) {
		return false
	}
	return k.hasChores() || !now.Before(k.nextRest) || k.again != 0 && k.again <= k.expiryTime()
}

// hasChores says whether the state may have chores that do not wait for a time.
func (k *housekeeper) hasChores() bool {
	return k.moved.Load() || k.from != 0 || k.hurried || k.patience.finished != 0
}

// expiryTime is the time by which chores find expired messages. It lies in the past, so that a lease that began just
// before the end of a life is recorded first and keeps its message. Homes hand out nothing expired meanwhile.
func (k *housekeeper) expiryTime() queue.Stamp {
	wait := k.expiryLag()
	return max(k.raft.Stamp(), wait) - wait
}

func (k *housekeeper) expiryLag() (wait queue.Stamp) {
	for i := range k.known {
		wait = max(wait, queue.Stamp(min(k.known[i].Config.RecordAfterMs, maxRecordWaitMs)+recordCommitMs))
	}
	return wait
}
