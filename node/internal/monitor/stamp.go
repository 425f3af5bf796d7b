package monitor

import (
	"encoding/binary"
	"fmt"
	"hash/maphash"
	"sync"
	"time"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/host/catalog"
)

// stamp stands for the state of the fleet that a report or a survey was made in. Another stamp ends its reuse.
type stamp struct {
	view *catalog.View
	// changed is replaced when one of this host's replicas starts, stops or gets another leader.
	changed <-chan struct{}
	// silent holds the ids of the silent hosts.
	silent string
	// links is a hash of the cut links, their relays and the slow links.
	links uint64
	// sick names the hosts that are not healthy.
	sick string
	// farLeaders is a hash of the leaders that no replica here tells of; only in the stamp of a survey.
	farLeaders uint64
}

func (h *Host) stamp() stamp {
	s := stamp{changed: h.Member.Changed(), view: h.Raft.Catalog()}
	for _, other := range s.view.Hosts() {
		if !h.Member.Alive(other.ID) {
			s.silent += string(binary.AppendUvarint(nil, other.ID))
		}
	}
	s.links, s.sick = h.hashLinks(), h.sickness(s.view)
	return s
}

// sickness leaves the delays out, because they change all the time.
func (h *Host) sickness(v *catalog.View) (text string) {
	for _, other := range v.Hosts() {
		if c := h.Raft.Condition(other.ID); c.State != host.Healthy {
			text += fmt.Sprintln(other.ID, c.State, c.Cause)
		}
	}
	return text
}

var linkSeed = maphash.MakeSeed()

// hashLinks formats nothing, because a cut between two zones has thousands of links.
func (h *Host) hashLinks() (sum uint64) {
	type state struct {
		link  host.Link
		relay uint64
		slow  bool
	}
	for _, l := range h.Raft.CutLinks() {
		sum += maphash.Comparable(linkSeed, state{link: l, relay: h.Raft.Relay(l.From, l.To)})
	}
	for _, l := range h.Raft.SlowLinks() {
		sum += maphash.Comparable(linkSeed, state{link: l, slow: true})
	}
	return sum
}

const (
	// A survey is reused for minReuse, and for reusePerShard longer with each shard, so that its cost per second stays
	// about the same.
	minReuse      = time.Second
	reusePerShard = 3 * time.Millisecond
	maxReuse      = 10 * time.Second
)

// reuseFor returns how long a survey of all queues is reused if the stamp stays.
func reuseFor(shards int) time.Duration {
	return min(minReuse+time.Duration(shards)*reusePerShard, maxReuse)
}

// leaderWatch notices new leaders of the shards that have no replica here. No callback tells of those.
type leaderWatch struct {
	seed maphash.Seed

	mu     sync.Mutex
	view   *catalog.View
	readAt time.Time
	sum    uint64
}

// leaderWatchPause keeps the cost of the watch from growing with the number of calls.
const leaderWatchPause = 250 * time.Millisecond

func (w *leaderWatch) hash(h *Host, v *catalog.View) uint64 {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.view == v && time.Since(w.readAt) < leaderWatchPause {
		return w.sum
	}
	w.view, w.readAt, w.sum = v, time.Now(), 0
	for _, shard := range h.Member.Active(v) {
		if _, here := h.Raft.SelfReplica(shard); !here {
			_, leader, term, _ := h.Raft.Leader(shard)
			w.sum += maphash.Comparable(w.seed, [3]uint64{shard, leader, term})
		}
	}
	return w.sum
}
