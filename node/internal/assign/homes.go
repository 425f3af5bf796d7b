package assign

import (
	"maps"
	"slices"
	"time"

	"github.com/tierq/tierq/queue"
)

const (
	// missingFor is how long a working host may be without the home's replica: reports come every 300 ms, and a
	// replica that starts again takes a moment.
	missingFor = 3 * time.Second
	// laggingFor is how long a lagging home gets to recover. All homes are starved just after a time without a leader.
	laggingFor = time.Second
	// ReleaseFor is how long a sick home or a standby has to hand its groups over by itself, which repeats no delivery.
	ReleaseFor = 3 * time.Second
	// replaceEvery bounds how often one group's home is proposed to be replaced.
	replaceEvery = time.Second
	// returnAfter is how long a replica must be fit and level before its groups return.
	returnAfter = 10 * time.Second
)

// Move is a group that is to get another home.
type Move struct {
	Group queue.GroupInfo
	To    queue.ReplicaID
	// From is the fitness of the present home.
	From Fitness
}

// Homes is what a leader remembers in order to replace homes. The zero value is ready to use. Not safe for concurrent
// use.
type Homes struct {
	lags     map[queue.ReplicaID]*Lag
	unfit    map[queue.ReplicaID]time.Time // since when a home is worse than recovering
	replaced map[queue.GroupID]time.Time
	waits    bool
}

// Replace returns the groups that the leader must take from their homes now. It needs nothing of those homes.
func (h *Homes) Replace(now time.Time, s Shard, groups []queue.GroupInfo) (moves []Move) {
	s = h.withLags(now, s)
	maps.DeleteFunc(h.replaced, func(_ queue.GroupID, at time.Time) bool { return now.Sub(at) >= replaceEvery })
	var unfit map[queue.ReplicaID]time.Time
	h.waits = false
	for _, g := range groups {
		home := s.Of(g.Home)
		if home.Fitness >= Recovering {
			continue
		}
		since, known := h.unfit[home.ID]
		if !known {
			since = now
		}
		unfit = with(unfit, home.ID, since)
		to := s.better(g.Name, home)
		h.waits = h.waits || to != 0 && home.Fitness != Lost
		if _, lately := h.replaced[g.ID]; to != 0 && !lately && now.Sub(since) >= patience(home.Fitness) {
			h.replaced = with(h.replaced, g.ID, now)
			moves = append(moves, Move{Group: g, To: to, From: home.Fitness})
		}
	}
	h.unfit = unfit
	return moves
}

// Waits says whether a home is about to be replaced, unless it recovers.
func (h *Homes) Waits() bool { return h.waits }

func patience(f Fitness) time.Duration {
	switch f {
	case Missing:
		return missingFor
	case Lagging:
		return laggingFor
	case Sick, Standby:
		return ReleaseFor
	}
	return 0
}

// withLags returns the shard with the replicas marked that lag behind this one.
func (h *Homes) withLags(now time.Time, s Shard) Shard {
	var lags map[queue.ReplicaID]*Lag
	leader := s.Of(s.Self).Applied
	s.Replicas = slices.Clone(s.Replicas)
	for i, r := range s.Replicas {
		if r.Starved {
			s.Replicas[i].Fitness = min(r.Fitness, Lagging)
		}
		if !r.Known || r.Applied >= leader {
			continue
		}
		lag := h.lags[r.ID]
		if lag == nil {
			lag = &Lag{}
		}
		if lags = with(lags, r.ID, lag); lag.Take(now, leader, r.Applied) >= LagFor {
			s.Replicas[i].Fitness = min(r.Fitness, Lagging)
		}
	}
	h.lags = lags
	return s
}

// with sets a key of a map that may be nil. Most partitions never need their maps.
func with[K comparable, V any](m map[K]V, key K, value V) map[K]V {
	if m == nil {
		m = map[K]V{}
	}
	m[key] = value
	return m
}

// Origins is what a replica remembers in order to hand its own groups over. The zero value is ready to use. Not safe
// for concurrent use.
type Origins struct {
	seen   map[queue.GroupID]queue.ReplicaID // the homes on other replicas
	origin map[queue.GroupID]origin          // of the groups that came here from an unfit replica
}

type origin struct {
	replica queue.ReplicaID
	fit     time.Time // since when; zero: it is not
}

// Release returns the groups that this replica should hand over now: all of them while it is sick or a standby,
// and else those whose former home has recovered. A group does not return to a host that had ended, because a rolling
// restart would then move every group once more.
func (o *Origins) Release(now time.Time, s Shard, groups []queue.GroupInfo) (moves []Move) {
	self := s.Of(s.Self)
	var seen map[queue.GroupID]queue.ReplicaID
	var origins map[queue.GroupID]origin
	for _, g := range groups {
		if g.Home != s.Self {
			seen = with(seen, g.ID, g.Home)
			continue
		}
		from := o.origin[g.ID]
		if was, came := o.seen[g.ID]; came && s.Of(was).Fitness < Recovering && !s.Of(was).Ends {
			from = origin{replica: was}
		}
		to := from.due(now, self, s.Of(from.replica))
		if from.replica != 0 {
			origins = with(origins, g.ID, from)
		}
		if self.Fitness == Sick || self.Fitness == Standby {
			to = s.better(g.Name, self)
		}
		if to != 0 {
			moves = append(moves, Move{Group: g, To: to, From: self.Fitness})
		}
	}
	o.seen, o.origin = seen, origins
	return moves
}

// due takes the former home as it is now, and returns it once the group should return. After a failed return, the time
// counts anew.
func (o *origin) due(now time.Time, self, former Replica) queue.ReplicaID {
	switch {
	case former.Fitness != Fit || !former.level(self.Applied):
		o.fit = time.Time{}
	case o.fit.IsZero():
		o.fit = now
	case now.Sub(o.fit) >= returnAfter:
		o.fit = time.Time{}
		return former.ID
	}
	return 0
}
