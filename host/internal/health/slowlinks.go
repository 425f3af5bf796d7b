package health

import "time"

const (
	// SlowRoundTrip is the shortest round trip that is slow. A commit needs one round trip and two fsyncs, and a
	// partition is read-only if that takes 500 ms.
	SlowRoundTrip = 400 * time.Millisecond
	// slowLinkFor is how long a link must be slow, and then how long it must be quick again.
	slowLinkFor = 2 * time.Second
)

// between returns the cell that stands for both directions between two hosts.
func (l *links) between(a, b int) *cell { return l.cell(min(a, b), max(a, b)) }

// judgeRoundTrips finds the slow links, after judgeCuts. A link that may be cut keeps its state until that is known.
func (l *links) judgeRoundTrips(step time.Duration) (list []Link, set pairSet) {
	if marked := l.markSlow(); !marked && !l.filtering {
		return nil, set
	}
	l.filtering, set.place = false, l.place
	for b := range l.ends {
		for a := range b {
			c := l.cell(a, b)
			long, lossy := c.long, c.lossy
			c.long, c.lossy = false, false
			if !l.ends[a].running || !l.ends[b].running || l.cuts.raft.hasAt(a, b) {
				c.slow = filter{}
				continue
			}
			if !c.raft.missed && !l.cell(b, a).raft.missed {
				c.slow.take(long, step, slowLinkFor)
			}
			l.filtering = l.filtering || c.slow.level > 0
			if c.slow.on || lossy {
				list = append(list, Link{l.ends[a].Host, l.ends[b].Host, RaftPort})
				set.add(a, b)
				set.add(b, a)
			}
		}
	}
	return list, set
}

// markSlow marks the links for which either host reports a long round trip or a loss, and says whether there is one.
func (l *links) markSlow() (marked bool) {
	for a := range l.ends {
		for id, trip := range l.ends[a].RoundTrips {
			if trip < SlowRoundTrip {
				continue
			}
			if b, known := l.place[id]; known && a != b {
				l.between(a, b).long, marked = true, true
			}
		}
		for _, id := range l.ends[a].lossy {
			if b, known := l.place[id]; known && a != b {
				l.between(a, b).lossy, marked = true, true
			}
		}
	}
	return marked
}

// farHosts returns the hosts whose Raft links with at least half of the fleet are slow or cut, each with its longest
// slow round trip, or 0 if its links only lose packets. It returns none if they are no minority, because the whole
// network is slow then.
func (l *links) farHosts(v *Verdict) map[uint64]time.Duration {
	if len(v.Slow) == 0 {
		return nil
	}
	var places []int
	for a := range l.ends {
		bad := 0
		for b := range l.ends {
			if v.slow.hasAt(a, b) || v.cuts.raft.hasAt(a, b) {
				bad++
			}
		}
		if 2*bad >= len(l.ends) {
			places = append(places, a)
		}
	}
	if 2*len(places) >= len(l.ends) {
		return nil
	}
	far := make(map[uint64]time.Duration, len(places))
	for _, a := range places {
		longest := time.Duration(0)
		for b := range l.ends {
			if l.between(a, b).slow.on {
				longest = max(longest, roundTrip(&l.ends[a].Signals, &l.ends[b].Signals), SlowRoundTrip)
			}
		}
		far[l.ends[a].Host] = longest
	}
	return far
}

func roundTrip(a, b *Signals) time.Duration { return max(a.RoundTrips[b.Host], b.RoundTrips[a.Host]) }
