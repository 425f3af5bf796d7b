package health

import (
	"maps"
	"slices"
)

// The ports between hosts, as the configuration names them.
const (
	RaftPort = "raft"
	PeerPort = "peer"
)

// Link is the way from one host to a port of another host.
type Link struct {
	From, To uint64
	Port     string
}

// Verdict is one judgement of a whole fleet. It never changes, and callers must not change its slices. The zero value
// has only healthy hosts.
type Verdict struct {
	// Cut has the links between running hosts by which nothing arrives, by receiver and sender.
	Cut []Link
	// Slow has the Raft links whose round trip is too long for a commit, or that lose packets. From is the lower id.
	Slow []Link
	// SlowWrites says that the writes of some host are slow just now, whatever the state of that host.
	SlowWrites bool

	hosts map[uint64]Condition // without the contact
	cuts  cuts
	slow  pairSet // both directions of Slow
}

// Of returns a host's condition, without the fields of the contact.
func (v *Verdict) Of(host uint64) Condition { return v.hosts[host] }

// Relay returns the host that carries the calls from one host to another; 0 if there is none.
func (v *Verdict) Relay(from, to uint64) uint64 {
	a, knowsFrom := v.cuts.peer.place[from]
	b, knowsTo := v.cuts.peer.place[to]
	if v.cuts.relays == nil || !knowsFrom || !knowsTo {
		return 0
	}
	return v.cuts.relays[v.cuts.peer.index(a, b)]
}

// PeerCut says whether the calls of one host do not reach the peer port of another, not even through a third host.
func (v *Verdict) PeerCut(from, to uint64) bool {
	return v.cuts.peer.has(from, to) && v.Relay(from, to) == 0
}

// RaftCut says whether Raft messages between two hosts are lost in either direction.
func (v *Verdict) RaftCut(a, b uint64) bool { return v.cuts.raft.has(a, b) }

// PortCut says whether Cut has a link between two hosts to a port, in either direction and whatever relays it.
func (v *Verdict) PortCut(a, b uint64, port string) bool {
	if port == RaftPort {
		return v.RaftCut(a, b)
	}
	return v.cuts.peer.has(a, b) || v.cuts.peer.has(b, a)
}

// RaftSlow says whether the Raft link between two hosts is slow.
func (v *Verdict) RaftSlow(a, b uint64) bool { return v.slow.has(a, b) }

// Same says whether two verdicts differ in their figures at most.
func (v *Verdict) Same(o *Verdict) bool {
	same := func(a, b Condition) bool { a.Delay, b.Delay = 0, 0; return a == b }
	return slices.Equal(v.Cut, o.Cut) && slices.Equal(v.Slow, o.Slow) && slices.Equal(v.cuts.relays, o.cuts.relays) &&
		maps.EqualFunc(v.hosts, o.hosts, same)
}
