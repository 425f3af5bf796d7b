package queue

import "fmt"

// LevelLife is the format level from which on apply follows all of docs/reference/message-life.md.
// queue/FORMAT.md#format-levels lists what changes.
const LevelLife = 5

// LevelDispatch is the format level from which on groups have options of dispatch, and headers may be large.
const LevelDispatch = 6

// LevelCollect is the format level from which on finished messages take no room that a publish needs, and a backlog
// outlasts the set-up of its groups.
const LevelCollect = 7

// LevelLimits is the format level from which on groups have Limits and a Filter, messages a priority, and shards
// schedules.
const LevelLimits = LevelCollect

// LevelKeep is the format level from which on a work queue keeps the messages that no group matches, a dead letter
// returns whole, and holds and long rates are stored.
const LevelKeep = 8

// LevelEnds is the format level from which on groups count dropped messages apart, a removal frees a dedup id at once,
// and a group can recover the messages that its filter has skipped.
const LevelEnds = 9

// MaxFormatLevel returns the highest format level that this version can apply.
func MaxFormatLevel() uint32 { return maxFormatLevel }

// unknownLevel returns an error if a command binds the shard to a level that this version cannot apply.
func unknownLevel(c Command) error {
	if r, ok := c.(*Retention); ok && r.Binding && r.FormatLevel > maxFormatLevel {
		return fmt.Errorf("format level %d: this version applies up to %d: upgrade this host",
			r.FormatLevel, maxFormatLevel)
	}
	return nil
}

// raiseLevel moves the shard to a level, unless the shard is there already.
func (t *tx) raiseLevel(to uint32) {
	was := t.meta.FormatLevel
	t.meta.FormatLevel = max(was, to)
	if was < LevelLife && to >= LevelLife && t.imp == nil {
		t.adoptOrphans()
		t.reviewAll()
	}
	if was < LevelCollect && to >= LevelCollect {
		t.beginCollecting()
	}
}

// adoptOrphans hands parked messages that no group of a work queue owns to the first groups, if those asked for them.
// Below LevelLife a group cannot start below the line. Housekeeping has kept what the group missed.
func (t *tx) adoptOrphans() {
	if t.meta.Options.Mode != ModeWork {
		return
	}
	least := t.meta.Line
	for _, id := range t.liveGroups() {
		least = min(least, t.group(id).start)
	}
	for _, id := range t.liveGroups() {
		if g := t.group(id); g.start == least {
			if at := t.startOf(g.created); firstOf(t.r, &t.meta, kindParked, at+1) <= least {
				t.lowerStart(t.edit(id), at)
			}
		}
	}
}

// lowerStart gives a group the stored messages above an address below its start. The group keeps what it has finished.
// The epoch moves as in a reset, so that the home reads the group anew.
func (t *tx) lowerStart(g *group, at Address) {
	for l := range lanes {
		if first := firstInLane(l, g.start); first < g.next[l] {
			t.addRange(g.done, laneRange{first, g.next[l] - lanes})
		}
	}
	base := g.base - (t.storedAbove(at) - t.storedAbove(g.start))
	t.begins(g, at)
	g.base = base
	g.epoch++
	t.event.Groups = append(t.event.Groups, g.id)
}

// Level returns the least format level that a shard must have before the chunk is proposed, or 0 if any will do. An
// older version refuses records that it does not know, and its replica would then differ from the others.
func (c *Import) Level() (level uint32) {
	var m metaValue
	if c.Meta != nil && m.decode(c.Meta) == nil && m.FormatLevel >= LevelLife {
		level = m.FormatLevel
	}
	_ = eachPair(c.Pairs, func(key, value []byte) error { // Validate refuses pairs that do not parse
		if key[0] == kindUnseen || key[0] == kindRetry && len(value) > 0 && value[0] == retryFormat2 {
			level = max(level, LevelLife)
		}
		if pairNeedsDispatch(key, value) {
			level = max(level, LevelDispatch)
		}
		if pairNeedsLimits(key, value) {
			level = max(level, LevelLimits)
		}
		if pairNeedsKeep(key, value) {
			level = max(level, LevelKeep)
		}
		if pairNeedsEnds(key, value) {
			level = max(level, LevelEnds)
		}
		return nil
	})
	return level
}
