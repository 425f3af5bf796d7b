package host

import (
	"context"
	"math"
	"slices"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/cold"
	"github.com/tierq/tierq/host/internal/coldstart"
	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/internal/reconcile"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/store"
)

// Cold is a host's stopped replicas (internal/coldstart/DESIGN.md). RaftHost's proposals and reads wake a cold replica
// by themselves. Cold lets a caller look at one without a wake. Safe for concurrent use.
type Cold struct {
	engine    *engine.Engine
	store     *store.Store
	summaries *coldstart.Summaries
	roster    *fleetview.Roster
	peers     *peer.Peers
	waker     *coldstart.Waker
	scheduler *coldstart.Scheduler
	stopper   *reconcile.IdleStopper
	opening   chan struct{} // has an element for each state that is being opened
}

// maxColdOpens is how many states of cold replicas are opened at a time. A receive asks all partitions of its queue, so
// workers that start together ask for thousands of states. Raft's goroutines would wait for the CPU behind all of them,
// and running shards would lose their leaders.
const maxColdOpens = 2

// Cold returns the host's stopped replicas.
func (h *RaftHost) Cold() *Cold { return h.cold }

// On says whether idle shards stop, and new shards wait for their first use.
func (c *Cold) On() bool { return c.summaries.On() }

// Is says whether this host's full replica of a shard is stopped or unborn, and would start for a call.
func (c *Cold) Is(shard uint64) bool {
	if _, runs := c.engine.SelfReplica(shard); runs || !c.On() {
		return false
	}
	_, r, ok := c.summaries.Own(shard)
	note, known := c.summaries.Get(shard)
	return ok && r.Birth != catalog.BirthWitness && (note.Cold || !known)
}

// Waking says whether this host's cold replica of a shard is starting, or is in the brief election that follows.
func (c *Cold) Waking(shard uint64) bool { return c.On() && c.waker.Waking(shard) }

// Rests says whether a queue's shard has no running replica on any host that is alive. It is the opposite of Warm.
func (c *Cold) Rests(shard uint64) bool {
	if _, runs := c.engine.SelfReplica(shard); runs || !c.On() {
		return false
	}
	p, _ := c.roster.Placement(shard)
	return p.QueueID != 0 && !slices.ContainsFunc(p.Replicas, func(r catalog.Replica) bool {
		alive, _ := c.roster.Alive(r.HostID)
		return alive && c.peers.Runs(r.HostID, shard)
	})
}

// Wake starts this host's full replica of a shard if it is cold, and waits briefly for a leader. A replica that runs
// does not go cold within the next second. Wake returns nil also if the host has no such replica, or cannot start it.
// Its errors have EffectNone: BACKPRESSURE beyond the host's bounds, and NO_LEADER while too many hosts are down.
func (c *Cold) Wake(ctx context.Context, shard uint64) error { return c.waker.Await(ctx, shard) }

// Touch is Wake for a caller that cannot wait. It wakes nothing, and returns false unless the replica runs.
func (c *Cold) Touch(shard uint64) bool { return c.waker.Touch(shard) }

// Note returns the report of this host's cold full replica. An unborn replica has an empty one. ok is false if the
// replica runs or wakes, or must run before anything is known of it.
func (c *Cold) Note(shard uint64) (_ peer.ShardReport, ok bool) {
	if !c.Is(shard) || c.waker.Waking(shard) {
		return peer.ShardReport{}, false
	}
	p, r, _ := c.summaries.Own(shard)
	if note, ok := c.summaries.Of(shard, r); ok {
		return note.ShardReport, true
	}
	return peer.ShardReport{Shard: shard, Replica: uint64(r.ID), Cold: true}, p.Unborn()
}

// Rested returns the applied index at which this host's replica last went cold; 0 if it has not.
func (c *Cold) Rested(shard uint64) queue.Index {
	note, _ := c.summaries.Get(shard)
	return queue.Index(note.Applied)
}

// Behind says whether another replica has reported more than this host's cold replica has.
func (c *Cold) Behind(shard uint64) bool {
	p, r, _ := c.summaries.Own(shard)
	note, _ := c.Note(shard)
	return coldstart.LagsBehind(c.roster, p, r, cold.Note{ShardReport: note})
}

// Copies counts the full replicas on hosts that are up and have all of a cold shard, as far as the reports tell.
func (c *Cold) Copies(shard uint64) (n int) {
	hosts, _ := c.Holders(shard)
	for _, hostID := range hosts {
		if c.roster.Up(hostID) {
			n++
		}
	}
	return n
}

// Holders returns the hosts, up or not, whose full replica has all of a cold shard, and the index that they have
// applied.
func (c *Cold) Holders(shard uint64) (hosts []uint64, applied uint64) {
	p, _ := c.roster.Placement(shard)
	var newest peer.ShardReport
	for _, r := range p.Replicas {
		if !fleetview.IsFullVoter(r) {
			continue
		}
		got, _ := c.roster.Reported(r.HostID, shard)
		if r.HostID == c.roster.Self() {
			got, _ = c.Note(shard)
		}
		order := fleetview.CompareLogs(got, newest)
		if order > 0 {
			newest, hosts = got, hosts[:0]
		}
		if order >= 0 {
			hosts = append(hosts, r.HostID)
		}
	}
	return hosts, newest.Applied
}

// unbornShard has no key in any store, and so the state of a shard before its first entry.
const unbornShard = math.MaxUint64 - 1

// Read calls read with the state of this host's cold full replica. A wake waits until read has returned, so a long read
// takes a snapshot and goes on afterwards. Read returns false, and calls nothing, if Note would, or if the state does
// not open. A wake then finds the reason.
func (c *Cold) Read(shard uint64, read func(*queue.QueueStateMachine)) bool {
	defer c.summaries.Pin(shard)()
	note, ok := c.Note(shard)
	if !ok {
		return false
	}
	if note.LastIndex == 0 {
		shard = unbornShard
	}
	handle, err := c.store.Shard(shard)
	if err != nil {
		return false
	}
	state, err := c.open(handle)
	if err != nil || uint64(state.Meta().Applied) != note.Applied {
		return false
	}
	read(state)
	return true
}

func (c *Cold) open(shard *store.Shard) (*queue.QueueStateMachine, error) {
	c.opening <- struct{}{}
	defer func() { <-c.opening }()
	return queue.Open(shard, queue.Options{})
}

// Confirm is a read barrier for a cold replica that wakes nothing. It returns true once a majority has shown that no
// log goes beyond this host's, which then has all that was committed before the call. It returns false if the replica
// must be woken for a barrier, and NO_LEADER if no majority answers.
func (c *Cold) Confirm(ctx context.Context, shard uint64) (current bool, err error) {
	note, ok := c.Note(shard)
	if !ok {
		return false, nil
	}
	p, own, _ := c.summaries.Own(shard)
	ctx, cancel := c.engine.Deadline(ctx)
	defer cancel()
	type answer struct {
		from queue.ReplicaID
		last peer.ShardReport
		err  error
	}
	answers, asked := make(chan answer, len(p.Replicas)), 0
	for _, r := range p.Replicas {
		if r.ID != own.ID && !r.State.Gone() && c.roster.Up(r.HostID) {
			asked++
			go func() {
				a := answer{from: r.ID}
				a.last.LastIndex, a.last.LastTerm, a.err = c.peers.LastEntry(ctx, r.HostID, shard, uint64(r.ID))
				answers <- a
			}()
		}
	}
	level := []queue.ReplicaID{own.ID}
	for !p.Majority(func(r catalog.Replica) bool { return slices.Contains(level, r.ID) }) {
		if asked--; asked < 0 {
			return false, engine.NoLeader(shard, err)
		}
		a := <-answers
		if a.err == nil && fleetview.CompareLogs(a.last, note) > 0 {
			return false, nil
		}
		if err = a.err; err == nil {
			level = append(level, a.from)
		}
	}
	// This replica's own vote counts only if it has not begun to take entries meanwhile.
	now, ok := c.Note(shard)
	return ok && now == note, nil
}

// DamagedTables counts the store's tables in which damage was met since the host's start.
func (c *Cold) DamagedTables() int { return c.store.DamagedTables() }

// Warm returns the shards that have a running replica here, or on a host that is alive, ascending.
func (c *Cold) Warm() (shards []uint64) {
	for run := range c.engine.Replicas() {
		shards = append(shards, run.Shard)
	}
	for _, hostID := range c.roster.Others() {
		if alive, _ := c.roster.Alive(hostID); alive {
			shards = append(shards, c.peers.Running(hostID)...)
		}
	}
	slices.Sort(shards)
	return slices.Compact(shards)
}

// CatchingUp returns how many stopped replicas of a host, which may be this one, wait for their turn to catch up.
// known is false until that host has looked at all its replicas.
func (c *Cold) CatchingUp(hostID uint64) (replicas int, known bool) {
	if hostID != c.roster.Self() {
		return c.peers.ColdBehind(hostID)
	}
	known = c.summaries.Current()
	for _, other := range c.roster.Others() {
		_, whole := c.peers.ColdBehind(other)
		known = known && (whole || !c.roster.Up(other))
	}
	return c.summaries.Behind() + c.scheduler.UnderWay(), known
}

// ColdStats counts a host's replicas, witnesses and the catalog's included.
type ColdStats struct {
	Running, Cold int
	// Behind of the cold ones wait for their turn to catch up.
	Behind int
	// Totals since the host's start.
	Woken, Cooled, Refused uint64
}

// Stats returns the counts of now.
func (c *Cold) Stats() ColdStats {
	s := ColdStats{Running: c.engine.Count(), Behind: c.summaries.Behind(), Cooled: c.stopper.Stopped()}
	s.Woken, s.Refused = c.waker.Counts()
	if c.On() {
		s.Cold = max(c.roster.Catalog().Load()[c.roster.Self()]-s.Running, 0)
	}
	return s
}
