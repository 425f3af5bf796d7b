package doctor

import (
	"slices"
	"time"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// health checks that a host which runs keeps up with its disk and its engine. An older host tells no health.
func (e *Examination) health(h *tierqv1.Host) {
	s := ofHost(h.Id)
	switch {
	case h.Health == "" || !h.Runs():
	case h.Stalled() && h.HealthCause == tierqv1.CauseDisk:
		if f := e.find(diskStalled, s.because(e.silence(h.Id))); f != nil {
			f.say("the disk of host %d has not completed a write for %v: look for a frozen file system, a lost "+
				"volume or a failing device", h.Id, delayOf(h))
		}
	case h.Stalled():
		if f := e.find(engineStalled, s.because(e.silence(h.Id))); f != nil {
			f.say("the Raft engine of host %d has made no progress for %v, and no write is waiting: check its CPU, "+
				"its memory and its log", h.Id, delayOf(h))
		}
	case hasSlowDisk(h):
		if f := e.find(diskSlow, s.because(cause{fault: fault{problem: diskSlow, a: h.Id}})); f != nil {
			f.say("the disk of host %d takes %v for a write, much longer than those of the other hosts: look for "+
				"other writers, a throttled volume or a failing device", h.Id, delayOf(h))
		}
	default:
		e.pass(diskStalled)
	}
}

func hasSlowDisk(h *tierqv1.Host) bool {
	return h.Health == tierqv1.HealthSlow && h.HealthCause == tierqv1.CauseDisk
}

func delayOf(h *tierqv1.Host) time.Duration {
	d := time.Duration(h.HealthDelayMs) * time.Millisecond
	if d >= time.Second {
		return d.Round(100 * time.Millisecond)
	}
	return d
}

// unheard reports a host that other hosts hear, and the host that answers does not.
func (e *Examination) unheard(h *tierqv1.Host, asked uint64) {
	if f := e.find(hostUnheard, ofHost(h.Id).because(e.faults.cutBetween(asked, h.Id))); f != nil {
		f.say("%s host runs, and another host hears it, but host %d does not: check the network between them",
			h.Role, asked)
	}
}

// Unsettled says whether the hosts do not agree yet on a host that the answering host misses. They agree on its end, or
// on a cut link, within seconds.
func Unsettled(st *tierqv1.FleetStatusResponse) bool {
	return slices.ContainsFunc(st.Hosts, func(h *tierqv1.Host) bool {
		return !h.Alive && h.Runs() && !slices.Contains(h.PeerCutFrom, st.Host)
	})
}

// idleWord says why a host does no work.
func (e *Examination) idleWord(host uint64) string {
	if e.stalled[host] {
		return "stalled"
	}
	return "silent"
}

// idleNote names hosts that do no work, as in " (silent: host 2; stalled: host 1)".
func (e *Examination) idleNote(ids []uint64) string {
	silent := slices.DeleteFunc(slices.Clone(ids), func(id uint64) bool { return e.stalled[id] })
	stalled := slices.DeleteFunc(slices.Clone(ids), func(id uint64) bool { return !e.stalled[id] })
	switch {
	case len(stalled) == 0:
		return silentNote(silent)
	case len(silent) == 0:
		return " (stalled: " + HostNames(stalled) + ")"
	}
	return " (silent: " + HostNames(silent) + "; stalled: " + HostNames(stalled) + ")"
}

// HealthFindings returns what doctor says of the disks, the engines and the links of a fleet's hosts.
func HealthFindings(hosts []*tierqv1.Host) []Finding {
	e := new(Examination)
	e.takeHosts(hosts)
	for _, h := range hosts {
		e.health(h)
	}
	e.links(hosts)
	return e.findings
}
