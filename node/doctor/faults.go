package doctor

import (
	"slices"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// fault is a cause among hosts that work: a cut or slow link between the hosts a and b, or a trouble of host a alone.
// The zero value is none.
type fault struct {
	problem problem
	a, b    uint64
	// many, unless nil, has all links that the fault stands for. a and b are then the first of them.
	many *manyLinks
}

// between says whether the fault hinders the replication between two hosts.
func (f fault) between(x, y uint64) bool {
	if f.many != nil {
		return f.many.has(x, y)
	}
	if f.b == 0 {
		return x != y && (f.a == x || f.a == y)
	}
	return f.a == min(x, y) && f.b == max(x, y)
}

func (f fault) cuts() bool { return f.problem == hostCutOff || f.problem == hostsCutApart }

// faults are those of a fleet, the cuts first.
type faults []fault

// faultsOf blames a host, and not each of its links, if all of them are cut or the fleet calls the host slow.
func faultsOf(hosts []*tierqv1.Host, cuts Cuts) (all faults) {
	running := slices.DeleteFunc(slices.Clone(hosts), func(h *tierqv1.Host) bool { return !h.Runs() })
	ofHosts := func(p problem, has func(*tierqv1.Host) bool) {
		for _, h := range running {
			if has(h) {
				all = append(all, fault{problem: p, a: h.Id})
			}
		}
	}
	ofLinks := func(p, ofHost problem, has func(a, b *tierqv1.Host) bool) {
		blamed := func(h *tierqv1.Host) bool { return slices.Contains(all, fault{problem: ofHost, a: h.Id}) }
		var links faults
		for _, a := range running {
			for _, b := range running {
				if a.Id < b.Id && has(a, b) && !blamed(a) && !blamed(b) {
					links = append(links, fault{problem: p, a: a.Id, b: b.Id})
				}
			}
		}
		all = append(all, mergeLinks(links)...)
	}
	cut := func(a, b *tierqv1.Host) bool { return cuts[[2]uint64{a.Id, b.Id}] }
	ofHosts(hostCutOff, func(h *tierqv1.Host) bool {
		linked := func(o *tierqv1.Host) bool { return o != h && !cut(h, o) }
		return len(running) > 2 && !slices.ContainsFunc(running, linked)
	})
	ofLinks(hostsCutApart, hostCutOff, cut)
	ofHosts(diskSlow, hasSlowDisk)
	ofHosts(hostFar, func(h *tierqv1.Host) bool {
		return h.Health == tierqv1.HealthSlow && h.HealthCause == tierqv1.CauseLinks
	})
	ofLinks(linkSlow, hostFar, func(a, b *tierqv1.Host) bool { return slices.Contains(a.RaftSlowWith, b.Id) })
	return all
}

func (all faults) first(fits func(fault) bool) cause {
	if i := slices.IndexFunc(all, fits); i >= 0 {
		return cause{fault: all[i]}
	}
	return cause{}
}

// cutBetween returns the cut that keeps two hosts apart.
func (all faults) cutBetween(x, y uint64) cause {
	return all.first(func(f fault) bool { return f.cuts() && f.between(x, y) })
}

// cutAmong returns a cut between two voters of a partition.
func (all faults) cutAmong(p *tierqv1.Partition) cause {
	votes := func(host uint64) bool {
		return slices.ContainsFunc(p.Replicas, func(r *tierqv1.Replica) bool {
			return r.Host == host && r.Role != "non-voting"
		})
	}
	return all.first(func(f fault) bool {
		if f.many == nil {
			return f.cuts() && votes(f.a) && (f.b == 0 || votes(f.b))
		}
		return f.cuts() && slices.ContainsFunc(p.Replicas, func(r *tierqv1.Replica) bool {
			return votes(r.Host) && slices.ContainsFunc(f.many.others[r.Host], votes)
		})
	})
}

// behindLeader returns the fault that keeps a full replica of a partition behind its leader.
func (all faults) behindLeader(p *tierqv1.Partition) cause {
	return all.first(func(f fault) bool {
		return slices.ContainsFunc(p.Replicas, func(r *tierqv1.Replica) bool {
			return isFull(r) && f.between(p.LeaderHost, r.Host)
		})
	})
}
