package roster

import (
	"cmp"
	"slices"
	"sync/atomic"
	"time"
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

// cutSilences is for how many silences a link must look cut. The ports of a host that starts or ends are not heard of
// in the same moment, and that must not look like a cut.
const cutSilences = 2

// links are the cut links between hosts that are alive (host/DESIGN.md#links). The zero value has none.
type links struct {
	since map[Link]time.Time // of the links that look cut; only update uses it
	cut   atomic.Pointer[[]Link]
}

// update takes the links that look cut now. A link is cut once it has looked so for hold. One goroutine calls update.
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

func (l *links) raftCut(a, b uint64) bool {
	cut := l.all()
	return slices.Contains(cut, Link{a, b, RaftPort}) || slices.Contains(cut, Link{b, a, RaftPort})
}

// cutFrom counts the hosts with which a host has a cut link.
func (l *links) cutFrom(hostID uint64) int {
	others := map[uint64]bool{}
	for _, link := range l.all() {
		switch hostID {
		case link.From:
			others[link.To] = true
		case link.To:
			others[link.From] = true
		}
	}
	return len(others)
}

// UpdateLinks finds the cut links in the present reports. One goroutine calls it, many times in each silence.
func (r *Roster) UpdateLinks(now time.Time) {
	r.links.update(r.suspectLinks(), now, cutSilences*r.o.Silence)
}

// suspectLinks lists the links between live hosts by which nothing arrives now. A link may come twice.
func (r *Roster) suspectLinks() (suspects []Link) {
	self, peers := r.Self(), r.o.Peers
	alive := slices.DeleteFunc(append(r.Others(), self), func(id uint64) bool {
		alive, _ := r.Alive(id)
		return !alive
	})
	for _, to := range alive {
		hearing := peers.Hearing(to)
		for _, from := range hearing.NoPulse {
			if from != to && slices.Contains(alive, from) && peers.Pulses(from) {
				suspects = append(suspects, Link{from, to, RaftPort})
			}
		}
		for _, from := range hearing.NoReport {
			if from != to && slices.Contains(alive, from) {
				suspects = append(suspects, Link{from, to, PeerPort})
			}
		}
		if to != self && !peers.Answers(to) { // A host of an older version does not tell.
			suspects = append(suspects, Link{self, to, PeerPort})
		}
	}
	return suspects
}

// CutLinks returns the fleet's cut links, by receiver and sender. The caller must not change the slice.
func (r *Roster) CutLinks() []Link { return r.links.all() }

// RaftCut says whether Raft messages between this host and another host are lost in either direction.
func (r *Roster) RaftCut(hostID uint64) bool { return r.links.raftCut(r.Self(), hostID) }

// PeerCut says whether this host's calls do not reach the peer port of another host.
func (r *Roster) PeerCut(hostID uint64) bool {
	return slices.Contains(r.links.all(), Link{r.Self(), hostID, PeerPort})
}

// Reachable says whether a host is alive, and its Raft link with this host is not cut.
func (r *Roster) Reachable(hostID uint64) bool {
	alive, _ := r.Alive(hostID)
	return alive && !r.RaftCut(hostID)
}

// HeardByOthers says whether another host has just reported that it hears a host.
func (r *Roster) HeardByOthers(hostID uint64) bool {
	unheard := r.o.Peers.Hearing(r.Self()).NoReport
	return slices.ContainsFunc(r.Others(), func(id uint64) bool {
		return id != hostID && !slices.Contains(unheard, id) && r.o.Peers.Pulses(id) &&
			!slices.Contains(r.o.Peers.Hearing(id).NoReport, hostID)
	})
}

// Follows says whether Raft links a host with the leader of a shard, as far as this host knows.
func (r *Roster) Follows(hostID, shard uint64) bool {
	if len(r.links.all()) == 0 {
		return true
	}
	_, leaderHost, _, ok := r.Leader(shard)
	return !ok || !r.links.raftCut(hostID, leaderHost)
}

// Detour returns the host that leads a shard, if that host takes this host's calls although a link between the two is
// cut.
func (r *Roster) Detour(shard uint64) (leaderHost uint64, ok bool) {
	cut := r.links.all()
	if len(cut) == 0 {
		return 0, false
	}
	_, leaderHost, _, ok = r.Leader(shard)
	return leaderHost, ok && r.o.Peers.Answers(leaderHost) &&
		(r.RaftCut(leaderHost) || slices.Contains(cut, Link{leaderHost, r.Self(), PeerPort}))
}
