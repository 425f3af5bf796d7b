// Package assign chooses the leader of a partition and the homes of its groups (DESIGN.md). It asks no clock and makes
// no call: the caller describes the full replicas, and carries the decisions out. The scenario files in testdata
// specify the rules.
package assign

import (
	"hash/fnv"
	"time"

	"github.com/tierq/tierq/queue"
)

// Fitness says how well a full replica can lead or be a home. Greater is better.
type Fitness uint8

const (
	// Lost: the host is silent or stalled, its clock is refused, Raft does not link it with the leader, or the replica
	// is withheld.
	Lost Fitness = iota
	// Missing: the host works, but does not run the replica, or takes no calls. The replica may be starting.
	Missing
	// Lagging: the replica runs, but is seconds behind the leader, or is starved. Only Homes finds that.
	Lagging
	// Sick: the replica serves, but its host is slow or cut off, or its link with the leader is slow.
	Sick
	// Standby: the replica is on a standby host, and is not sick. It keeps work only while no other replica can take
	// it.
	Standby
	// Recovering: the host was sick a short time ago. The replica gets work only if no replica is fit.
	Recovering
	// Fit: nothing is known against the replica.
	Fit
)

func (f Fitness) String() string {
	return [...]string{"lost", "missing", "lagging", "sick", "standby", "recovering", "fit"}[f]
}

// Serves says whether the replica can serve, however slowly.
func (f Fitness) Serves() bool { return f >= Sick }

// Replica is a full replica as this host judges it.
type Replica struct {
	ID      queue.ReplicaID
	Fitness Fitness
	// Settled says that the replica votes and stays in the shard. No other replica is given work.
	Settled bool
	// Ends says that the process of its host has ended, or has announced its stop.
	Ends bool
	// Starved says that the replica has reported that its homes get no lease.
	Starved bool
	// Known says that Last and Applied are known.
	Known         bool
	Last, Applied queue.Index
}

// Shard is a partition's full replicas, by id.
type Shard struct {
	ID       uint64
	Self     queue.ReplicaID
	Term     uint64 // Raft's
	Replicas []Replica
}

// Of returns a replica. A replica that is not in the shard is lost.
func (s Shard) Of(id queue.ReplicaID) Replica {
	for _, r := range s.Replicas {
		if r.ID == id {
			return r
		}
	}
	return Replica{ID: id}
}

// best returns the fittest of the settled replicas that serve and pass.
func (s Shard) best(pass func(Replica) bool) (best []Replica) {
	for _, r := range s.Replicas {
		switch {
		case !r.Settled || !r.Fitness.Serves() || !pass(r):
		case len(best) == 0 || r.Fitness > best[0].Fitness:
			best = []Replica{r}
		case r.Fitness == best[0].Fitness:
			best = append(best, r)
		}
	}
	return best
}

// Home chooses a group's home among the fittest replicas, by a hash of its name; 0 if no replica serves.
func (s Shard) Home(group string) queue.ReplicaID {
	return s.byHash(group, s.best(func(Replica) bool { return true }))
}

// better is Home among the replicas that are fitter than one. A standby serves well, so its groups wait until another
// replica has caught up.
func (s Shard) better(group string, than Replica) queue.ReplicaID {
	return s.byHash(group, s.best(func(r Replica) bool {
		ready := than.Fitness != Standby || r.level(s.Of(s.Self).Applied) && !r.Starved
		return r.Fitness > than.Fitness && !r.Ends && ready
	}))
}

func (s Shard) byHash(name string, among []Replica) queue.ReplicaID {
	if len(among) == 0 {
		return 0
	}
	h := fnv.New32a()
	_, _ = h.Write([]byte(name))
	return among[(uint64(h.Sum32())+s.ID)%uint64(len(among))].ID
}

// Other returns the fittest replica of another host; 0 if none serves.
func (s Shard) Other() queue.ReplicaID {
	if best := s.best(func(r Replica) bool { return r.ID != s.Self }); len(best) > 0 {
		return best[0].ID
	}
	return 0
}

// LagFor is how long a replica may take to apply what its leader has applied. A home that is more than a second behind
// gets no lease, and a report is up to 400 ms old.
const LagFor = 3 * time.Second

// Lag measures how far a replica is behind its leader, in time. The zero value is not behind.
type Lag struct {
	marks []mark // of the leader, which the replica has not reached; oldest first
}

type mark struct {
	index queue.Index
	at    time.Time
}

// markEvery is the least time between two marks, and maxMarks bounds them. A replica with more marks lags anyway.
const (
	markEvery = LagFor / 6
	maxMarks  = 16
)

// Take notes both applied indexes, and returns how long ago the leader had applied what the replica still lacks.
func (l *Lag) Take(now time.Time, leader, replica queue.Index) time.Duration {
	for len(l.marks) > 0 && l.marks[0].index <= replica {
		l.marks = l.marks[1:]
	}
	switch n := len(l.marks); {
	case leader <= replica:
		l.marks = nil
		return 0
	case n == maxMarks:
		l.marks[n-1].index = leader
	case n == 0 || now.Sub(l.marks[n-1].at) >= markEvery:
		l.marks = append(l.marks, mark{leader, now})
	}
	return now.Sub(l.marks[0].at)
}
