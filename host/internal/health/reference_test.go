package health

import (
	"cmp"
	"slices"
	"time"
)

// reference states the rules that compare hosts in their plainest form, with scans of lists. It shares with Judge only
// the rules for one host or one link.
type reference struct {
	Judge
	missed map[Link]time.Duration
	slow   map[Link]filter
}

// listVerdict is a Verdict without an index.
type listVerdict struct {
	Cut, Slow  []Link
	SlowWrites bool
	hosts      map[uint64]Condition
	relays     map[Link]uint64
}

func (v *listVerdict) RaftCut(a, b uint64) bool {
	return slices.Contains(v.Cut, Link{a, b, RaftPort}) || slices.Contains(v.Cut, Link{b, a, RaftPort})
}

func (v *listVerdict) RaftSlow(a, b uint64) bool { return slices.Contains(v.Slow, between(a, b)) }

func between(a, b uint64) Link { return Link{min(a, b), max(a, b), RaftPort} }

func (j *reference) loses(from, to uint64) bool { return slices.Contains(j.records[from].lossy, to) }

func (j *reference) Update(now time.Duration, fleet []Signals) *listVerdict {
	// A judge that was frozen has seen nothing in that time.
	step := min(now-j.last, j.Silence)
	records := make(map[uint64]*record, len(fleet))
	for i := range fleet {
		s := &fleet[i]
		r := j.records[s.Host]
		if r == nil {
			r = &record{}
		}
		r.silent = !s.Heard && !heardByOthers(j.Self, s.Host, fleet)
		if running := !r.silent || pulsing(j.Self, s, fleet); running != r.running || s.Process != r.process {
			r.running, r.process, r.since = running, s.Process, now
		}
		if s.Reported || !r.running {
			r.lossy = s.Lossy
		}
		records[s.Host] = r
	}
	j.last, j.records = now, records

	v := &listVerdict{hosts: make(map[uint64]Condition, len(fleet))}
	j.judgeLinks(v, now, step, fleet)
	far := j.farHosts(v, fleet)
	for i := range fleet {
		s, r := &fleet[i], records[fleet[i].Host]
		j.judgeWork(r, s, now, step, usualDelay(s.Host, fleet))
		v.SlowWrites = v.SlowWrites || s.diskTime() >= slowWrite
		c := r.condition(s, now)
		switch delay, isFar := far[s.Host]; {
		case c.State == Gone || c.State == Stalled:
		case 2*cutFrom(v, s.Host) >= len(fleet):
			c = Condition{State: CutOff, Cause: Links}
		case c.State == Healthy && isFar:
			c = Condition{State: Slow, Cause: Links, Delay: delay}
		}
		c.Recovering, c.Silent = r.recovering(c.Sick(), now) && c.State == Healthy, r.silent
		v.hosts[s.Host] = c
	}
	return v
}

func heardByOthers(self, host uint64, fleet []Signals) bool {
	return slices.ContainsFunc(fleet, func(s Signals) bool {
		return s.Host != self && s.Host != host && s.Reported && s.Pulses && !slices.Contains(s.NoReport, host)
	})
}

func pulsing(self uint64, host *Signals, fleet []Signals) bool {
	return host.Pulses && slices.ContainsFunc(fleet, func(s Signals) bool {
		return s.Host == self && s.Pulses && !slices.Contains(s.NoPulse, host.Host)
	})
}

func usualDelay(host uint64, fleet []Signals) time.Duration {
	var delays []time.Duration
	for _, s := range fleet {
		if s.Host != host && s.Measured && !s.Witness {
			delays = append(delays, max(s.wait(), s.WriteTime))
		}
	}
	if len(delays) == 0 {
		return -1
	}
	slices.Sort(delays)
	return delays[len(delays)/2]
}

func (j *reference) judgeLinks(v *listVerdict, now, step time.Duration, fleet []Signals) {
	missed := map[Link]time.Duration{}
	for _, link := range j.missedLinks(v, fleet) {
		began, known := j.missed[link]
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
	j.missed = missed
	j.judgeRoundTrips(v, step, fleet)
	byReceiver := func(a, b Link) int {
		return cmp.Or(cmp.Compare(a.To, b.To), cmp.Compare(a.From, b.From), cmp.Compare(a.Port, b.Port))
	}
	slices.SortFunc(v.Cut, byReceiver)
	slices.SortFunc(v.Slow, byReceiver)
}

func (j *reference) hold(link Link, began time.Duration) time.Duration {
	started := max(j.records[link.From].since, j.records[link.To].since)
	if link.Port == RaftPort && began-started >= startSilences*j.Silence {
		return j.Silence
	}
	return 2 * j.Silence
}

func (j *reference) missedLinks(v *listVerdict, fleet []Signals) (missed []Link) {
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

func (j *reference) judgeRoundTrips(v *listVerdict, step time.Duration, fleet []Signals) {
	slow := map[Link]filter{}
	for i, a := range fleet {
		for _, b := range fleet[:i] {
			if !j.records[a.Host].running || !j.records[b.Host].running || v.RaftCut(a.Host, b.Host) {
				continue
			}
			link := between(a.Host, b.Host)
			f := j.slow[link]
			_, missedThere := j.missed[Link{a.Host, b.Host, RaftPort}]
			if _, missedBack := j.missed[Link{b.Host, a.Host, RaftPort}]; !missedThere && !missedBack {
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
	j.slow = slow
}

func cutFrom(v *listVerdict, host uint64) int {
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

func (j *reference) farHosts(v *listVerdict, fleet []Signals) map[uint64]time.Duration {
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
			if j.slow[between(a.Host, b.Host)].on {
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
