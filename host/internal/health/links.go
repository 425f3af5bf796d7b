package health

import (
	"maps"
	"slices"
	"time"
)

// links is what a Judge remembers of the links, as a table with a cell for each ordered pair of hosts. A fleet of 100
// hosts has 19,800 links, so the rules neither scan lists nor hash a link.
type links struct {
	place map[uint64]int // of each host in ends; verdicts share the map, so it is replaced and never changed
	ends  []end          // by id
	cells []cell         // by receiver and sender

	cuts cuts
	// stale says that cuts must be judged again: a signal has changed, or a missed link is not cut yet.
	stale bool
	// filtering says that the filter of some slow link is not at rest.
	filtering bool
}

// end is a host at the end of links, with its last signals and the fields of its record.
type end struct {
	Signals
	running bool
	since   time.Duration
	lossy   []uint64
}

// cell is the way from one host to another.
type cell struct {
	noPulse, noReport bool // as the receiver says
	raft, peer        absence

	// The other fields stand for both directions, and are used only if the sender has the lower id.
	slow        filter
	long, lossy bool // set and cleared within one judgement
}

func (l *links) cell(from, to int) *cell { return &l.cells[to*len(l.ends)+from] }

// take takes up the signals of all hosts.
func (l *links) take(fleet []Signals) {
	isNew := func(s Signals) bool { _, known := l.place[s.Host]; return !known }
	if len(fleet) != len(l.ends) || slices.ContainsFunc(fleet, isNew) {
		l.resize(fleet)
	}
	for i := range fleet {
		s, to := &fleet[i], l.place[fleet[i].Host]
		was := &l.ends[to].Signals
		if !slices.Equal(s.NoPulse, was.NoPulse) || !slices.Equal(s.NoReport, was.NoReport) {
			l.takeHearing(to, s)
			l.stale = true
		}
		l.stale = l.stale || s.Pulses != was.Pulses || s.Answers != was.Answers || !maps.Equal(s.Relays, was.Relays)
		*was = *s
	}
}

// resize makes the table for another set of hosts. The links between the hosts that stay keep their states.
func (l *links) resize(fleet []Signals) {
	old, ids := *l, make([]uint64, len(fleet))
	for i := range fleet {
		ids[i] = fleet[i].Host
	}
	slices.Sort(ids)
	l.place, l.stale = make(map[uint64]int, len(ids)), true
	l.ends, l.cells = make([]end, len(ids)), make([]cell, len(ids)*len(ids))
	for i, id := range ids {
		l.place[id] = i
	}
	for to, toID := range ids {
		oldTo, known := old.place[toID]
		if !known {
			continue
		}
		for from, fromID := range ids {
			if oldFrom, known := old.place[fromID]; known {
				c := old.cell(oldFrom, oldTo)
				*l.cell(from, to) = cell{raft: c.raft, peer: c.peer, slow: c.slow}
			}
		}
	}
}

// takeHearing notes whom a host misses.
func (l *links) takeHearing(to int, s *Signals) {
	for from := range l.ends {
		c := l.cell(from, to)
		c.noPulse, c.noReport = false, false
	}
	for _, id := range s.NoPulse {
		if from, known := l.place[id]; known {
			l.cell(from, to).noPulse = true
		}
	}
	for _, id := range s.NoReport {
		if from, known := l.place[id]; known {
			l.cell(from, to).noReport = true
		}
	}
}

// takeRecord takes up what the judge has made of a host's signals.
func (l *links) takeRecord(host uint64, r *record) {
	e := &l.ends[l.place[host]]
	l.stale = l.stale || e.running != r.running || e.since != r.since
	e.running, e.since, e.lossy = r.running, r.since, r.lossy
}

// heardByOthers says whether a third host has just reported that it hears a host.
func (l *links) heardByOthers(self, host uint64) bool {
	from := l.place[host]
	for to := range l.ends {
		if e := &l.ends[to]; e.Host != self && to != from && e.Reported && e.Pulses && !l.cell(from, to).noReport {
			return true
		}
	}
	return false
}

// pulsing says whether a host's pulses arrive at the judging host. It may then lead, although nobody can call it.
func (l *links) pulsing(self, host uint64) bool {
	from, to := l.place[host], l.place[self]
	return l.ends[from].Pulses && l.ends[to].Pulses && !l.cell(from, to).noPulse
}
