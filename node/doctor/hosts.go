package doctor

import (
	"slices"
	"time"

	"github.com/tierq/tierq/node/internal/address"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// clockAgreement is how far a host's clock may be from the median of all.
const clockAgreement = 500 * time.Millisecond

// Fleet checks that the hosts are alive, reach each other and can be named to clients, and that the catalog has
// a leader. The later checks go by these hosts.
func (e *Examination) Fleet(st *tierqv1.FleetStatusResponse) {
	e.takeHosts(st.Hosts)
	for _, h := range st.Hosts {
		if !h.Alive && h.Runs() {
			e.unheard(h, st.Host)
		} else if f := e.unless(h.Alive, hostSilent, ofHost(h.Id).because(e.silence(h.Id))); f != nil && h.Refused {
			f.say("%s host refuses to run: `tierq events --event host-refused` has the reason and the fix", h.Role)
		} else if f != nil {
			f.say("%s host silent for %d ms: start it, or see its log", h.Role, h.SilentMs)
		}
	}
	e.adviseWitnesses(st.Hosts)
	for _, id := range st.UnjoinedHosts {
		if f := e.find(hostUnjoined, ofHost(id)); f != nil {
			f.say("it has not joined the fleet yet, so it has no vote: start it, or see its log if it runs")
		}
	}
	for _, h := range st.Hosts {
		e.health(h)
	}
	e.links(st.Hosts)
	e.ports(st.Hosts)
	fleet := subject{name: "fleet " + st.FleetId}
	if len(st.Hosts)+len(st.UnjoinedHosts) == 1 {
		if f := e.find(singleServer, fleet); f != nil {
			f.say("data_copies=1: a single server keeps every message on one disk: take backups, " +
				"or let a second full host and a witness join and run `tierq replicate`")
		}
	}
	e.catalogLeader(fleet, st)
	e.catalogReplicas(st.Hosts)
	e.size(fleet, st)
	e.apiAddresses(st.Hosts)
}

// adviseWitnesses leaves full hosts out of the remedy if only witnesses are silent.
func (e *Examination) adviseWitnesses(hosts []*tierqv1.Host) {
	if slices.ContainsFunc(hosts, func(h *tierqv1.Host) bool { return !h.Runs() && h.Role != "witness" }) {
		return
	}
	for i := range e.findings {
		if f := &e.findings[i]; f.problem == hostSilent {
			f.causeRemedy = problems[hostSilent].witnessRemedy
		}
	}
}

func (e *Examination) takeHosts(hosts []*tierqv1.Host) {
	e.alive, e.cuts, e.risks = make(map[uint64]bool, len(hosts)), CutsOf(hosts), newRisks(hosts)
	e.everyone, e.silent = make(map[uint64]bool, len(hosts)), nil
	e.stalled, e.faults = map[uint64]bool{}, faultsOf(hosts, e.cuts)
	for _, h := range hosts {
		if e.alive[h.Id], e.everyone[h.Id] = h.Works(), true; !h.Works() {
			e.silent, e.stalled[h.Id] = append(e.silent, h.Id), h.Stalled()
		}
	}
}

// apiAddresses warns of hosts that no client can be sent to. A lone host sends nobody anywhere.
func (e *Examination) apiAddresses(hosts []*tierqv1.Host) {
	for _, h := range hosts {
		unspecified := h.ApiUnspecified || address.Unspecified(h.Api) // An older host passes the address on.
		if f := e.unless(!unspecified || len(hosts) == 1, apiUnspecified, ofHost(h.Id)); f != nil {
			f.say("its api address is unspecified, so it cannot be advertised to clients: in its file, move the " +
				"address to listen.api, and set its api to the address that clients reach, or to none")
		}
	}
}

// OpenFiles checks a host's limit of open files. A witness and an earlier version tell none, so files may be nil.
func (e *Examination) OpenFiles(host uint64, files *tierqv1.OpenFiles) {
	switch {
	case files.GetLimit() == 0:
	case files.Limit < files.Advised:
		if f := e.find(fileLimitLow, ofHost(host)); f != nil {
			f.say("its limit of %d open files allows %d connections: raise `ulimit -n` to at least %d",
				files.Limit, files.MaxConnections, files.Advised)
		}
	default:
		if f := e.unless(10*files.Connections < 9*files.MaxConnections, connectionsScarce, ofHost(host)); f != nil {
			f.say("%d of %d connections are in use: raise `ulimit -n` above %d",
				files.Connections, files.MaxConnections, files.Limit)
		}
	}
}

// Hosts checks what only an operator is told: the moves of replicas, the clocks, and the addresses between hosts.
func (e *Examination) Hosts(l *tierqv1.ListHostsResponse) {
	e.repairs(l)
	e.layouts(l)
	e.moves(l.Moves)
	e.disks(l.Hosts)
	e.clocks(l.Hosts)
	e.hostAddresses(l.Hosts)
	e.backups(l.Backup)
	e.standbys(l.Standby)
}

// clocks compares the clocks of the hosts that are heard of.
func (e *Examination) clocks(hosts []*tierqv1.FleetHost) {
	if e.clockTie(hosts) {
		return
	}
	var offsets []int64
	for _, h := range hosts {
		if h.ClockKnown && !h.ClockRefused {
			offsets = append(offsets, h.ClockOffsetMs)
		}
	}
	if slices.Sort(offsets); len(offsets) == 0 {
		offsets = []int64{0}
	}
	for _, h := range hosts {
		if !h.ClockKnown {
			continue
		}
		off := time.Duration(h.ClockOffsetMs-offsets[len(offsets)/2]) * time.Millisecond
		if f := e.unless(!h.ClockRefused, clockRefused, ofHost(h.Id)); f != nil {
			f.say("its clock is refused, so it publishes and delivers nothing: correct the clock, or see `tierq "+
				"doctor --accept-clock %d`; it is %v ahead of the others", h.Id, off)
		}
		if f := e.unless(h.ClockRefused || off.Abs() <= clockAgreement, clockOff, ofHost(h.Id)); f != nil {
			f.say("its clock is %v ahead of the others: correct the clock", off)
		}
	}
}

// hostAddresses warns of hosts that a host on another machine cannot reach.
func (e *Examination) hostAddresses(hosts []*tierqv1.FleetHost) {
	for _, h := range hosts {
		for _, told := range [][2]string{{"raft", h.Raft}, {"peer", h.Peer}} {
			key, addr := told[0], told[1]
			if len(hosts) == 1 || !address.Unspecified(addr) {
				continue
			}
			if f := e.find(hostUnreachable, ofHost(h.Id)); f != nil {
				f.say("its %[1]s address %[2]s is unspecified, so other machines cannot reach it: in its file, move "+
					"the address to listen.%[1]s, and set its %[1]s to the address that the hosts reach", key, addr)
			}
		}
	}
}
