package health

import (
	"cmp"
	"slices"
	"time"
)

const (
	// SlowRoundTrip is the shortest round trip that is slow. A commit needs one round trip and two fsyncs, and a
	// partition is read-only if that takes 500 ms.
	SlowRoundTrip = 400 * time.Millisecond
	// slowLinkFor is how long a link must be slow, and then how long it must be quick again.
	slowLinkFor = 2 * time.Second
	// startSilences is for how many silences a host counts as starting.
	startSilences = 5
)

// links is what a Judge remembers of the links.
type links struct {
	missed map[Link]time.Duration // since when nothing arrives
	slow   map[Link]filter        // by between; only those that are not at rest
}

// judgeLinks finds the cut and the slow links.
func (j *Judge) judgeLinks(v *Verdict, now, step time.Duration, fleet []Signals) {
	missed := map[Link]time.Duration{}
	for _, link := range j.missedLinks(v, fleet) {
		began, known := j.links.missed[link]
		if !known {
			began = now
		}
		missed[link] = began
	}
	for link, began := range missed {
		if now-began >= j.hold(link, began) {
			v.Cut = append(v.Cut, link)
		}
	}
	j.links.missed = missed
	j.judgeRoundTrips(v, step, fleet)
	byReceiver := func(a, b Link) int {
		return cmp.Or(cmp.Compare(a.To, b.To), cmp.Compare(a.From, b.From), cmp.Compare(a.Port, b.Port))
	}
	slices.SortFunc(v.Cut, byReceiver)
	slices.SortFunc(v.Slow, byReceiver)
}

// hold is how long a link must be missed before it is cut. The ports of a host that starts or ends are not heard of in
// the same moment, and that must not look like a cut. Reports are also late on a busy host, and pulses are not.
//
// A link is cut once both hosts have run for two silences, and the receiver has missed the sender for as long. A Raft
// link needs only one silence if both hosts have run for startSilences.
func (j *Judge) hold(link Link, began time.Duration) time.Duration {
	started := max(j.records[link.From].since, j.records[link.To].since)
	if link.Port == RaftPort && began-started >= startSilences*j.Silence {
		return j.Silence
	}
	return 2 * j.Silence
}

// missedLinks lists the links between running hosts by which nothing arrives now, and gives v the relays. A link may
// come twice.
//
// Pulses are expected only from a host whose reports have the field hearing, because an older host may send none.
func (j *Judge) missedLinks(v *Verdict, fleet []Signals) (missed []Link) {
	for _, from := range fleet {
		for _, to := range fleet {
			if from.Host == to.Host || !j.records[from.Host].running || !j.records[to.Host].running {
				continue
			}
			if from.Pulses && slices.Contains(to.NoPulse, from.Host) {
				missed = append(missed, Link{from.Host, to.Host, RaftPort})
			}
			link, relay := Link{from.Host, to.Host, PeerPort}, from.Relays[to.Host]
			if relay != 0 {
				if v.relays == nil {
					v.relays = map[Link]uint64{}
				}
				v.relays[link] = relay
			}
			// A host of an older version does not say whose reports it misses.
			if relay != 0 || slices.Contains(to.NoReport, from.Host) || from.Host == j.Self && !to.Answers {
				missed = append(missed, link)
			}
		}
	}
	return missed
}

// judgeRoundTrips finds the slow links. A link that may be cut keeps its state until that is known.
func (j *Judge) judgeRoundTrips(v *Verdict, step time.Duration, fleet []Signals) {
	slow := map[Link]filter{}
	for i, a := range fleet {
		for _, b := range fleet[:i] {
			if !j.records[a.Host].running || !j.records[b.Host].running || v.RaftCut(a.Host, b.Host) {
				continue
			}
			link := between(a.Host, b.Host)
			f := j.links.slow[link]
			_, missedThere := j.links.missed[Link{a.Host, b.Host, RaftPort}]
			if _, missedBack := j.links.missed[Link{b.Host, a.Host, RaftPort}]; !missedThere && !missedBack {
				f.take(roundTrip(&a, &b) >= SlowRoundTrip, step, slowLinkFor)
			}
			if f.level > 0 {
				slow[link] = f
			}
			if f.on || j.loses(a.Host, b.Host) || j.loses(b.Host, a.Host) {
				v.Slow = append(v.Slow, link)
			}
		}
	}
	j.links.slow = slow
}

func (j *Judge) loses(from, to uint64) bool { return slices.Contains(j.records[from].lossy, to) }

func roundTrip(a, b *Signals) time.Duration { return max(a.RoundTrips[b.Host], b.RoundTrips[a.Host]) }

// cutFrom counts the hosts with which a host has a cut link that no relay replaces.
func cutFrom(v *Verdict, host uint64) int {
	others := map[uint64]bool{}
	for _, link := range v.Cut {
		switch {
		case v.relays[link] != 0:
		case link.From == host:
			others[link.To] = true
		case link.To == host:
			others[link.From] = true
		}
	}
	return len(others)
}

// farHosts returns the hosts whose Raft links with at least half of the fleet are slow or cut, each with its longest
// slow round trip, or 0 if its links only lose packets. It returns none if they are no minority, because the whole
// network is slow then.
func (j *Judge) farHosts(v *Verdict, fleet []Signals) map[uint64]time.Duration {
	if len(v.Slow) == 0 {
		return nil
	}
	far := map[uint64]time.Duration{}
	for _, a := range fleet {
		bad, longest := 0, time.Duration(0)
		for _, b := range fleet {
			if v.RaftSlow(a.Host, b.Host) || v.RaftCut(a.Host, b.Host) {
				bad++
			}
			if j.links.slow[between(a.Host, b.Host)].on {
				longest = max(longest, roundTrip(&a, &b), SlowRoundTrip)
			}
		}
		if 2*bad >= len(fleet) {
			far[a.Host] = longest
		}
	}
	if 2*len(far) >= len(fleet) {
		return nil
	}
	return far
}
