package doctor

import (
	"fmt"
	"slices"
	"strings"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// Cuts holds the pairs of hosts between which Raft messages are lost in either direction. nil holds none.
type Cuts map[[2]uint64]bool

// CutsOf returns the cuts that a fleet's status tells of.
func CutsOf(hosts []*tierqv1.Host) (c Cuts) {
	for _, h := range hosts {
		for _, from := range h.RaftCutFrom {
			if c == nil {
				c = Cuts{}
			}
			c[[2]uint64{from, h.Id}], c[[2]uint64{h.Id, from}] = true, true
		}
	}
	return c
}

// votes counts a partition's voters, those that a leader could count on, and the full replicas among these.
type votes struct{ voters, left, full int }

func (v votes) quorum() bool { return v.left > v.voters/2 && v.full > 0 }

// around counts the votes that a leader on a host would get, without host stops. Host 0 ignores the cuts.
func (c Cuts) around(p *tierqv1.Partition, alive map[uint64]bool, host, stops uint64) (v votes) {
	for _, r := range p.Replicas {
		if r.Role == "non-voting" {
			continue
		}
		v.voters++
		if r.Host != stops && alive[r.Host] && !c[[2]uint64{host, r.Host}] {
			if v.left++; isFull(r) {
				v.full++
			}
		}
	}
	return v
}

// best is around for the full replica that would get the most votes.
func (c Cuts) best(p *tierqv1.Partition, alive map[uint64]bool, stops uint64) (best votes) {
	for _, r := range p.Replicas {
		if len(c) == 0 || !isFull(r) || r.Host == stops || !alive[r.Host] {
			continue
		}
		if v := c.around(p, alive, r.Host, stops); v.left > best.left || v.left == best.left && v.full > best.full {
			best = v
		}
	}
	if best.voters == 0 {
		return c.around(p, alive, 0, stops)
	}
	return best
}

// HasQuorum says whether a full replica of a partition is alive and reaches a majority of the voters.
func (c Cuts) HasQuorum(p *tierqv1.Partition, alive map[uint64]bool) bool {
	return c.best(p, alive, 0).quorum()
}

// isolated says whether Raft links a host that is alive with none of the others that are, of which there is one.
func (e *Examination) isolated(host uint64) (cut bool) {
	for other, alive := range e.alive {
		if other == host || !alive && !e.stalled[other] {
			continue
		}
		if cut = e.cuts[[2]uint64{host, other}]; !cut {
			return false
		}
	}
	return cut
}

const portFix = "check that its listen.%[1]s fits the %[1]s address that `tierq host list` shows, and the firewall"

// ports checks that the hosts which are alive reach each other's Raft and peer ports. A host that is cut off in both
// directions gets the blame, and not the hosts that miss it.
func (e *Examination) ports(hosts []*tierqv1.Host) {
	for _, h := range hosts {
		if !h.Runs() {
			continue
		}
		before := len(e.findings)
		e.raftPort(h, hosts)
		e.peerPort(h)
		if len(e.findings) == before && len(h.RaftCutFrom) == 0 {
			e.pass(hostWithoutVote)
		}
	}
}

func (e *Examination) peerPort(h *tierqv1.Host) {
	from := slices.Clone(h.PeerCutFrom)
	var relayed []uint64
	for _, r := range h.PeerRelays {
		from = slices.DeleteFunc(from, func(id uint64) bool { return id == r.FromHost })
		if relayed = append(relayed, r.FromHost); len(h.PeerRelays) > maxExamples {
			continue
		}
		if f := e.find(peerPortRelayed, ofHost(h.Id).because(e.faults.cutBetween(h.Id, r.FromHost))); f != nil {
			f.say("calls of host %d do not arrive at its peer port, and host %d relays them: check the route and "+
				"the firewall", r.FromHost, r.ViaHost)
		}
	}
	if len(relayed) > maxExamples {
		if f := e.find(peerPortRelayed, ofHost(h.Id).because(e.faults.cutBetween(h.Id, relayed[0]))); f != nil {
			f.say("calls of %s do not arrive at its peer port, and other hosts relay them: check the routes and "+
				"the firewalls", HostNames(relayed))
		}
	}
	if len(from) == 0 {
		return
	}
	if f := e.find(peerPortCut, ofHost(h.Id).because(e.faults.cutBetween(h.Id, from[0]))); f != nil {
		f.say("calls of %s do not arrive at its peer port: %s", HostNames(from), fmt.Sprintf(portFix, "peer"))
	}
}

func (e *Examination) raftPort(h *tierqv1.Host, hosts []*tierqv1.Host) {
	const deaf = "Raft messages of %s do not arrive at its raft port: %s"
	if !e.isolated(h.Id) {
		if from := slices.DeleteFunc(slices.Clone(h.RaftCutFrom), e.isolated); len(from) > 0 {
			if f := e.find(raftLinkCut, ofHost(h.Id).because(e.faults.cutBetween(h.Id, from[0]))); f != nil {
				f.say(deaf, HostNames(from), "check the route and the firewall")
			}
		}
		return
	}
	var missing []uint64
	for _, other := range hosts {
		if slices.Contains(other.RaftCutFrom, h.Id) && !e.isolated(other.Id) {
			missing = append(missing, other.Id)
		}
	}
	apart := slices.Concat(h.RaftCutFrom, missing)
	if len(apart) == 0 {
		return // The row about the only other host says all.
	}
	switch f := e.find(hostWithoutVote, ofHost(h.Id).because(e.faults.cutBetween(h.Id, apart[0]))); {
	case f == nil:
	case len(h.RaftCutFrom) > 0:
		f.say("%s host has no vote, because "+deaf, h.Role, HostNames(h.RaftCutFrom), fmt.Sprintf(portFix, "raft"))
	default:
		f.say("%s host has no vote, because its Raft messages do not arrive at the raft port of %s: "+
			"check its firewall and its log", h.Role, HostNames(missing))
	}
}

// HostNames returns "host 2" or "hosts 2, 3".
func HostNames(ids []uint64) string {
	if len(ids) == 1 {
		return fmt.Sprintf("host %d", ids[0])
	}
	return "hosts " + strings.ReplaceAll(strings.Trim(fmt.Sprint(ids), "[]"), " ", ", ")
}

// PortFindings returns what doctor says of the ports of a fleet's hosts.
func PortFindings(hosts []*tierqv1.Host) []Finding {
	e := new(Examination)
	e.takeHosts(hosts)
	e.ports(hosts)
	return e.findings
}
