package health

import (
	"slices"
	"time"
)

const (
	// leastStall is the shortest wait that is a stall. A failover takes about as long.
	leastStall = 1500 * time.Millisecond
	// sureStall is the wait that is a stall although the other hosts wait too, or there is no other host.
	sureStall = 5 * time.Second
	// slowWrite is the shortest write that is slow.
	slowWrite = 100 * time.Millisecond
	// slowerBy is how many times slower than the other hosts a sick host is.
	slowerBy = 4
	// slowDiskFor is how long a disk must be slow, and then how long it must be quick again.
	slowDiskFor = 3 * time.Second

	// A host is recovering for firstRecovery. That time doubles, up to lastRecovery, if the host falls sick again
	// within lastRecovery.
	firstRecovery = 30 * time.Second
	lastRecovery  = 10 * time.Minute
)

// Judge turns the signals of a fleet into verdicts. Set its fields before the first call. Not safe for concurrent use.
type Judge struct {
	Self uint64
	// Silence is the time without a report or a pulse after which a host is missed.
	Silence time.Duration
	// Stall is the wait from which a host is stalled; at least leastStall counts.
	Stall time.Duration

	last    time.Duration
	records map[uint64]*record
	links   links
}

// record is what a Judge remembers of a host.
type record struct {
	running   bool
	silent    bool
	process   uint64
	since     time.Duration // of running, or of the process
	stalled   Cause         // "": the host is not stalled
	stalledAt time.Duration
	slowDisk  filter
	lossy     []uint64 // of the last report, which such a link may hold up

	sick     bool
	healedAt time.Duration
	recovery time.Duration // 0: the host has never been sick
}

// Update returns the verdict at a time. fleet has all hosts, the judging host among them. Call it many times in each
// silence. The judge keeps the slices and maps of the signals, so the caller must not change them later.
func (j *Judge) Update(now time.Duration, fleet []Signals) *Verdict {
	// A judge that was frozen has seen nothing in that time.
	step := min(now-j.last, j.Silence)
	j.links.take(fleet)
	records := make(map[uint64]*record, len(fleet))
	for i := range fleet {
		s := &fleet[i]
		r := j.records[s.Host]
		if r == nil {
			r = &record{}
		}
		r.silent = !s.Heard && !j.links.heardByOthers(j.Self, s.Host)
		running := !r.silent || j.links.pulsing(j.Self, s.Host)
		if running != r.running || s.Process != r.process {
			r.running, r.process, r.since = running, s.Process, now
		}
		if s.Reported || !r.running {
			r.lossy = s.Lossy
		}
		j.links.takeRecord(s.Host, r)
		records[s.Host] = r
	}
	j.last, j.records = now, records

	cuts := j.links.judgeCuts(j.Self, now, j.Silence)
	v := &Verdict{Cut: cuts.list, cuts: cuts, hosts: make(map[uint64]Condition, len(fleet))}
	v.Slow, v.slow = j.links.judgeRoundTrips(step)
	far, delays := j.links.farHosts(v), delaysOf(fleet)
	for i := range fleet {
		s, r := &fleet[i], records[fleet[i].Host]
		j.judgeWork(r, s, now, step, delays.usual(s))
		v.SlowWrites = v.SlowWrites || s.diskTime() >= slowWrite
		c := r.condition(s, now)
		switch delay, isFar := far[s.Host]; {
		case c.State == Gone || c.State == Stalled:
		case 2*cuts.apart[s.Host] >= len(fleet):
			c = Condition{State: CutOff, Cause: Links}
		case c.State == Healthy && isFar:
			c = Condition{State: Slow, Cause: Links, Delay: delay}
		}
		c.Recovering, c.Silent = r.recovering(c.Sick(), now) && c.State == Healthy, r.silent
		v.hosts[s.Host] = c
	}
	return v
}

// delays are the delays of the full hosts that have measured, in order.
type delays []time.Duration

// delay returns a host's delay, and whether it counts. A witness writes too little for a comparison.
func (s *Signals) delay() (d time.Duration, counts bool) {
	return max(s.wait(), s.WriteTime), s.Measured && !s.Witness
}

func delaysOf(fleet []Signals) delays {
	all := make(delays, 0, len(fleet))
	for i := range fleet {
		if d, counts := fleet[i].delay(); counts {
			all = append(all, d)
		}
	}
	slices.Sort(all)
	return all
}

// usual is the median delay of the other full hosts, the greater of two; -1 if none of them has measured. Only a
// minority of the full hosts can be much slower than that.
func (all delays) usual(s *Signals) time.Duration {
	own, counts := s.delay()
	others := len(all)
	if counts {
		others--
	}
	if others == 0 {
		return -1
	}
	middle := others / 2
	if counts && own <= all[middle] { // The host's own delay takes one of the places up to the middle.
		middle++
	}
	return all[middle]
}

// judgeWork takes up a host's disk and engine. A host without a current report keeps its states while it runs.
//
// A state ends at the same threshold at which it begins, so that no host stays degraded at a speed that would not have
// degraded it.
func (j *Judge) judgeWork(r *record, s *Signals, now, step, usual time.Duration) {
	if !r.running {
		r.stalled, r.slowDisk = "", filter{}
	}
	if !s.Reported {
		return
	}
	limit, wait := max(j.Stall, leastStall), s.wait()
	switch {
	case r.stalled == "" && wait >= limit && (usual >= 0 && wait >= slowerBy*usual || wait >= sureStall):
		r.stalled, r.stalledAt = Engine, now-wait
	case max(wait, s.WriteTime) < limit: // One write must end in time: the start of the next write shows nothing.
		r.stalled = ""
	}
	if r.stalled != "" && s.DiskWait >= limit/2 {
		r.stalled = Disk
	}
	if r.stalled == "" {
		r.slowDisk.take(usual >= 0 && s.diskTime() >= max(slowWrite, slowerBy*usual), step, slowDiskFor)
	}
}

// condition is the judgement of a host apart from its links.
func (r *record) condition(s *Signals, now time.Duration) Condition {
	switch {
	case !r.running:
		return Condition{State: Gone}
	case r.stalled != "":
		return Condition{State: Stalled, Cause: r.stalled, Delay: now - r.stalledAt}
	case r.slowDisk.on:
		return Condition{State: Slow, Cause: Disk, Delay: s.diskTime()}
	}
	return Condition{}
}

// recovering notes whether a host is sick now, and says whether it was sick a short time ago.
func (r *record) recovering(sick bool, now time.Duration) bool {
	switch rested := now - r.healedAt; {
	case !sick && r.sick:
		r.healedAt = now
	case !sick || r.sick:
	case r.recovery == 0 || rested >= r.recovery+lastRecovery:
		r.recovery = firstRecovery
	case rested >= r.recovery: // Work may have returned, and must leave again.
		r.recovery = min(2*r.recovery, lastRecovery)
	}
	r.sick = sick
	return !sick && now-r.healedAt < r.recovery
}

// filter turns samples into a state that does not flap. The state begins once bad samples have outweighed good samples
// by a time, and ends once good samples have done the same.
type filter struct {
	level time.Duration
	on    bool
}

// take counts a sample for the time step.
func (f *filter) take(bad bool, step, by time.Duration) {
	if !bad {
		step = -step
	}
	f.level = min(max(f.level+step, 0), by)
	f.on = f.level == by || f.on && f.level > 0
}
