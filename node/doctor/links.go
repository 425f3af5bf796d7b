package doctor

import (
	"fmt"
	"slices"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// links reports the cut and the slow Raft links. The check `ports` adds the port and the direction of each cut.
func (e *Examination) links(hosts []*tierqv1.Host) {
	before := len(e.findings)
	for _, fault := range e.faults {
		if fault.problem == diskSlow {
			continue
		}
		s := ofHost(fault.a)
		if fault.many != nil {
			s = subject{name: fmt.Sprintf("%d pairs of hosts", fault.many.count)}
		} else if fault.b != 0 {
			s = subject{name: fmt.Sprintf("hosts %d and %d", fault.a, fault.b)}
		}
		if f := e.find(fault.problem, s.because(cause{fault: fault})); f != nil {
			f.Detail = e.linkText(fault, hosts)
		}
	}
	if len(e.findings) == before && len(hosts) > 1 && hosts[0].Health != "" {
		e.pass(hostsCutApart)
	}
}

func (e *Examination) linkText(f fault, hosts []*tierqv1.Host) string {
	if f.many != nil && f.cuts() {
		return f.many.describe() + " are cut: check the routes and the firewalls between them"
	}
	if f.many != nil {
		return f.many.describe() + " are slow: look for a failing device or a saturated link between them"
	}
	switch f.problem {
	case hostCutOff:
		return fmt.Sprintf("host %d runs, but Raft links it with no other host: check its network and its firewall",
			f.a)
	case hostsCutApart:
		return fmt.Sprintf("hosts %d and %d do not reach each other%s: check the route and the firewall between them",
			f.a, f.b, e.thirdHosts(f, hosts))
	case hostFar:
		h := hosts[slices.IndexFunc(hosts, func(h *tierqv1.Host) bool { return h.Id == f.a })]
		if h.HealthDelayMs == 0 {
			return fmt.Sprintf("the links of host %d lose packets: look for a failing network card or a saturated "+
				"link at its machine", f.a)
		}
		return fmt.Sprintf("the links of host %d are slow, with round trips of up to %v: look for lost packets or a "+
			"saturated link at its machine", f.a, delayOf(h))
	}
	return fmt.Sprintf("the link between hosts %d and %d is slow: it loses packets, or its round trip is too long "+
		"for a commit. Look for a failing device or a saturated link", f.a, f.b)
}

// thirdHosts names the hosts that Raft links with both ends of a cut, as in "; host 3 hears both".
func (e *Examination) thirdHosts(f fault, hosts []*tierqv1.Host) string {
	var ids []uint64
	for _, h := range hosts {
		if h.Runs() && !e.cuts[[2]uint64{h.Id, f.a}] && !e.cuts[[2]uint64{h.Id, f.b}] {
			ids = append(ids, h.Id)
		}
	}
	switch len(ids) {
	case 0:
		return ""
	case 1:
		return "; " + HostNames(ids) + " hears both"
	}
	return "; " + HostNames(ids) + " hear both"
}
