package health

import "time"

// startSilences is for how many silences a host counts as starting.
const startSilences = 5

// cuts is one judgement of which links are cut. It never changes, so verdicts share it.
type cuts struct {
	list   []Link  // Verdict.Cut
	raft   pairSet // has both directions if one is cut
	peer   pairSet
	relays []uint64 // by the index of the pair in peer; nil if there is none
	// apart counts, for each host, the hosts with which it has a cut link that no relay replaces.
	apart map[uint64]int
}

// absence says since when nothing arrives by a link.
type absence struct {
	missed bool
	began  time.Duration
}

func (a *absence) take(missed bool, now time.Duration) {
	if !a.missed {
		a.began = now
	}
	a.missed = missed
}

// judgeCuts finds the cut links. It repeats its last result while no signal changes and no link waits to be cut.
//
// The ports of a host that starts or ends are not heard of in the same moment, and that must not look like a cut.
// Reports are also late on a busy host, and pulses are not. A link is therefore cut once the receiver has missed the
// sender for two silences while both hosts ran. A Raft link needs only one silence if both hosts had run for
// startSilences before.
func (l *links) judgeCuts(self uint64, now, silence time.Duration) cuts {
	if !l.stale {
		return l.cuts
	}
	l.stale = false
	empty := pairSet{place: l.place}
	out, apart := cuts{list: make([]Link, 0, len(l.cuts.list)), raft: empty, peer: empty}, empty
	out.relays = l.relays(&empty)
	isCut := func(a absence, hold time.Duration) bool {
		l.stale = l.stale || a.missed && now-a.began < hold
		return a.missed && now-a.began >= hold
	}
	for to := range l.ends {
		for from := range l.ends {
			c, sender, receiver := l.cell(from, to), &l.ends[from], &l.ends[to]
			relayed := out.relays != nil && out.relays[empty.index(from, to)] != 0
			c.takeMisses(self, sender, receiver, relayed, now)
			raftHold := 2 * silence
			if c.raft.began-max(sender.since, receiver.since) >= startSilences*silence {
				raftHold = silence
			}
			peerCut, raftCut := isCut(c.peer, 2*silence), isCut(c.raft, raftHold)
			if peerCut {
				out.list = append(out.list, Link{sender.Host, receiver.Host, PeerPort})
				out.peer.add(from, to)
			}
			if raftCut {
				out.list = append(out.list, Link{sender.Host, receiver.Host, RaftPort})
				out.raft.add(from, to)
				out.raft.add(to, from)
			}
			if raftCut || peerCut && !relayed {
				apart.add(min(from, to), max(from, to))
			}
		}
	}
	out.apart = l.countByHost(apart)
	l.cuts = out
	return out
}

// relays returns the relays between running hosts, by the index of each pair in a set.
func (l *links) relays(pairs *pairSet) (via []uint64) {
	for from := range l.ends {
		for id, relay := range l.ends[from].Relays {
			to, known := l.place[id]
			if !known || relay == 0 || from == to || !l.ends[from].running || !l.ends[to].running {
				continue
			}
			if via == nil {
				via = make([]uint64, len(l.cells))
			}
			via[pairs.index(from, to)] = relay
		}
	}
	return via
}

// takeMisses notes by which ports nothing arrives now, if both hosts run.
//
// Pulses are expected only from a host whose reports have the field hearing, because an older host may send none.
func (c *cell) takeMisses(self uint64, sender, receiver *end, relayed bool, now time.Duration) {
	runs := sender != receiver && sender.running && receiver.running
	c.raft.take(runs && sender.Pulses && c.noPulse, now)
	// A host of an older version does not say whose reports it misses.
	c.peer.take(runs && (relayed || c.noReport || sender.Host == self && !receiver.Answers), now)
}

// countByHost counts the pairs of each host in a set whose pairs have the lower place first.
func (l *links) countByHost(pairs pairSet) map[uint64]int {
	if pairs.bits == nil {
		return nil
	}
	counts := make(map[uint64]int, len(l.ends))
	for a := range l.ends {
		count := 0
		for b := range l.ends {
			if pairs.hasAt(min(a, b), max(a, b)) {
				count++
			}
		}
		counts[l.ends[a].Host] = count
	}
	return counts
}
