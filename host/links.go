package host

import (
	"cmp"
	"slices"
	"sync/atomic"
	"time"
)

// Port names a port at which a host listens to the other hosts, as the configuration does.
type Port string

// The ports between hosts.
const (
	RaftPort Port = "raft"
	PeerPort Port = "peer"
)

// Link is the way from one host to a port of another host.
type Link struct {
	From, To uint64
	Port     Port
}

// cutSilences is how long a link must look cut, in multiples of Config.Silence. The ports of a host that starts or
// ends are not heard of in the same moment, and that must not look like a cut.
const cutSilences = 2

// links are the cut links between hosts that are alive (host/DESIGN.md#links). The zero value has none.
type links struct {
	since map[Link]time.Time // of the links that look cut; only update uses it
	cut   atomic.Pointer[[]Link]
}

// update takes the links that look cut now. Those that have done so for hold are cut. One goroutine calls it.
func (l *links) update(suspects []Link, now time.Time, hold time.Duration) {
	since := make(map[Link]time.Time, len(suspects))
	for _, link := range suspects {
		since[link] = cmp.Or(l.since[link], now)
	}
	var cut []Link
	for link, began := range since {
		if now.Sub(began) >= hold {
			cut = append(cut, link)
		}
	}
	slices.SortFunc(cut, func(a, b Link) int {
		return cmp.Or(cmp.Compare(a.To, b.To), cmp.Compare(a.From, b.From), cmp.Compare(a.Port, b.Port))
	})
	l.since = since
	l.cut.Store(&cut)
}

func (l *links) all() []Link {
	if cut := l.cut.Load(); cut != nil {
		return *cut
	}
	return nil
}

// raftCut says whether Raft messages between two hosts are lost in either direction.
func (l *links) raftCut(a, b uint64) bool {
	cut := l.all()
	return slices.Contains(cut, Link{a, b, RaftPort}) || slices.Contains(cut, Link{b, a, RaftPort})
}

// suspectLinks lists the links between hosts that are alive by which nothing arrives now. A link may come twice.
func (h *RaftHost) suspectLinks() (suspects []Link) {
	self := h.cfg.HostID
	alive := slices.DeleteFunc(append(h.book.others(self), self), func(id uint64) bool {
		alive, _ := h.Alive(id)
		return !alive
	})
	for _, to := range alive {
		hearing := h.peers.Hearing(to)
		for _, from := range hearing.NoPulse {
			if from != to && slices.Contains(alive, from) && h.peers.Pulses(from) {
				suspects = append(suspects, Link{from, to, RaftPort})
			}
		}
		for _, from := range hearing.NoReport {
			if from != to && slices.Contains(alive, from) {
				suspects = append(suspects, Link{from, to, PeerPort})
			}
		}
		if to != self && !h.peers.Answers(to) { // A host of an older version does not tell.
			suspects = append(suspects, Link{self, to, PeerPort})
		}
	}
	return suspects
}

// hearsPulses implements peer.Config.Pulsing.
func (h *RaftHost) hearsPulses(hostID uint64) bool { return h.sleep.pulses.arrive(hostID) }

// CutLinks returns the links of the whole fleet by which nothing arrives although both hosts are alive, by receiver
// and sender. A cut shows after three times Config.Silence. The caller must not change the slice.
func (h *RaftHost) CutLinks() []Link { return h.links.all() }

// Reachable says whether a host is alive, and Raft messages between it and this host arrive in both directions. This
// host is reachable. A host of an older version is reachable while it is alive.
func (h *RaftHost) Reachable(hostID uint64) bool {
	alive, _ := h.Alive(hostID)
	return alive && !h.links.raftCut(h.cfg.HostID, hostID)
}
