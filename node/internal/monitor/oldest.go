package monitor

import (
	"slices"
	"time"

	"github.com/tierq/tierq/node/internal/monitor/surveyv1"
	"github.com/tierq/tierq/node/internal/partition"
	"github.com/tierq/tierq/queue"
)

const (
	// One report reads oldest messages from the store for firstReadTime if they are not known, and for rereadTime if
	// they may have changed. The others wait for a later report.
	firstReadTime = 100 * time.Millisecond
	rereadTime    = 15 * time.Millisecond
	// oldestLife is how long a message that may have gone still counts as the oldest.
	oldestLife = 30 * time.Second
)

// oldest is the cached oldest message of a group, or of a partition without groups.
type oldest struct {
	group queue.GroupID
	// now is the group's progress at the last look, and read that at the last read.
	now, read progress
	empty     bool // nothing is unfinished, so no read is needed

	address queue.Address // 0: none was found
	since   queue.Stamp
	goodAt  time.Time // when address was last known to be right; zero: never
}

// progress changes whenever another message can have become the oldest. A publish cannot do that.
type progress struct {
	left, redriven uint64
	epoch          queue.Epoch
}

// followOldest returns an entry for each group of f, with what the known entries have read.
func followOldest(known []*oldest, f partition.Figures) []*oldest {
	byGroup := make(map[queue.GroupID]*oldest, len(known))
	for _, o := range known {
		byGroup[o.group] = o
	}
	follow := func(group queue.GroupID, waiting uint64, now progress) *oldest {
		o := byGroup[group]
		if o == nil {
			o = &oldest{group: group}
		}
		o.now, o.empty = now, waiting == 0
		return o
	}
	if sums := f.Meta.Counters; len(f.Groups) == 0 {
		return []*oldest{follow(0, sums.Messages, progress{left: sums.Published - sums.Messages})}
	}
	out := make([]*oldest, len(f.Groups))
	for i, g := range f.Groups {
		c := g.Counters
		out[i] = follow(g.ID, c.Unfinished, progress{c.Assigned - c.Unfinished, c.Redriven, g.Epoch})
	}
	return out
}

// current reports whether the entry is right without a read. Without a message found, a delayed one may have come due.
func (o *oldest) current() bool { return o.empty || o.address != 0 && o.read == o.now }

// readOldest brings entries up to date until the time is used up, the stalest first.
func readOldest(replicas map[uint64]*replicaCache, began time.Time) {
	type read struct {
		*oldest
		part *partition.Partition
	}
	var due []read
	for _, c := range replicas {
		for _, o := range c.oldest {
			switch {
			case o.empty:
				o.address, o.goodAt = 0, began
			case o.current():
				o.goodAt = began
			default:
				due = append(due, read{o, c.part})
			}
		}
	}
	slices.SortFunc(due, func(a, b read) int { return a.goodAt.Compare(b.goodAt) })
	for _, r := range due {
		if spent := time.Since(began); spent > firstReadTime || spent > rereadTime && r.known(began) {
			return
		}
		if address, since, err := r.part.Oldest(r.group); err == nil && r.part.Now() != 0 {
			r.address, r.since, r.read, r.goodAt = address, since, r.now, began
		}
	}
}

func (o *oldest) known(now time.Time) bool { return now.Sub(o.goodAt) < oldestLife }

// addOldest adds the ages that are known. A host whose clock is refused knows only those of empty groups.
func (c *replicaCache) addOldest(live []*surveyv1.Live, now time.Time, d depth) {
	for i, o := range c.oldest {
		if o.empty {
			live[i].OldestAgeMs = new(uint64(0))
			continue
		}
		switch stamp := c.part.Now(); {
		case !o.known(now) || stamp == 0:
		case o.address == 0:
			live[i].OldestAgeMs = new(uint64(0))
		default:
			live[i].OldestAgeMs = new(uint64(max(stamp, o.since+1) - o.since)) // 0 would say that none waits.
			if d == detailed {
				live[i].OldestAddress = uint64(o.address)
			}
		}
	}
}
