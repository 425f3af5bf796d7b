package engine

import (
	"context"
	"errors"
	"slices"
	"sync"

	"github.com/lni/dragonboat/v4"
	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/queue"
)

// leadership is a shard's leader and term, as this host's replica last heard of them.
type leadership struct {
	replica queue.ReplicaID
	term    uint64
}

// leaderCache keeps the last leader that the engine's events have announced for each shard.
type leaderCache struct {
	mu      sync.Mutex
	shards  map[uint64]leadership
	changed *task.Broadcast
}

func newLeaderCache() *leaderCache {
	return &leaderCache{shards: make(map[uint64]leadership), changed: task.NewBroadcast()}
}

func (c *leaderCache) set(shard uint64, l leadership) {
	c.mu.Lock()
	c.shards[shard] = l
	c.mu.Unlock()
	c.changed.Signal()
}

// get returns a shard's last announced leader. The result's replica id is 0 if no leader is known.
func (c *leaderCache) get(shard uint64) leadership {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.shards[shard]
}

func (c *leaderCache) forget(shard uint64) {
	c.mu.Lock()
	delete(c.shards, shard)
	c.mu.Unlock()
	c.changed.Signal()
}

// OwnLeader returns the leader that this host's replica knows, or 0, and the replica's term. Dragonboat announces a new
// leader by an event before GetLeaderID returns it. The newer of both answers wins, so a caller that the event has
// woken sees the new leader.
func (e *Engine) OwnLeader(shard uint64) (queue.ReplicaID, uint64) {
	if !e.gate.enter() {
		return 0, 0
	}
	defer e.gate.leave()
	leader, term, known, err := e.nodeHost.GetLeaderID(shard)
	if err != nil {
		return 0, term
	}
	if !known {
		leader = 0
	}
	if told := e.leaders.get(shard); told.term > term || told.term == term && leader == 0 {
		return told.replica, told.term
	}
	return queue.ReplicaID(leader), term
}

// AwaitLeader returns nil once this host's replica of a shard knows a leader.
func (e *Engine) AwaitLeader(ctx context.Context, shard uint64) error {
	for {
		changed := e.leaders.changed.Next()
		if leader, _ := e.OwnLeader(shard); leader != 0 {
			return nil
		}
		if err := e.Tasks.Await(ctx, changed); err != nil {
			return err
		}
	}
}

// RequestTransfer asks Raft once to transfer a shard's leadership to a replica. It does not wait for the outcome.
func (e *Engine) RequestTransfer(shard uint64, to queue.ReplicaID) error {
	if _, err := e.using(shard); err != nil {
		return err
	}
	if !e.gate.enter() {
		return task.ShuttingDown()
	}
	defer e.gate.leave()
	err := e.nodeHost.RequestLeaderTransfer(shard, uint64(to))
	if err != nil && !errors.Is(err, dragonboat.ErrSystemBusy) {
		return notProposed(shard, err)
	}
	return nil
}

// Campaign makes a local replica start an election at once, by a TimeoutNow message in the name of another voter. The
// replica ignores the message if it has reached a later term than the given one.
func (e *Engine) Campaign(p catalog.Placement, run *Replica, term uint64) {
	from := run.ID
	if i := slices.IndexFunc(p.Replicas, func(r catalog.Replica) bool { return r.ID != run.ID && r.Votes() }); i >= 0 {
		from = p.Replicas[i].ID
	}
	e.Inject(raftpb.Message{
		Type: raftpb.TimeoutNow, ShardID: run.Shard, To: uint64(run.ID), From: uint64(from), Term: term,
	})
}

// BootstrapTerm is the term of a shard that had no election yet.
const BootstrapTerm = 1

// SetLeader records the leader that an event of the engine has announced; 0 means that the shard has none.
func (e *Engine) SetLeader(shard uint64, leader queue.ReplicaID, term uint64) {
	e.leaders.set(shard, leadership{leader, term})
}

// AnnouncedLeader returns the leader that dragonboat named in its last leader-change event for a shard. Dragonboat
// sends that event before the local replica acts on the change, so the replica may not know this leader yet.
func (e *Engine) AnnouncedLeader(shard uint64) queue.ReplicaID { return e.leaders.get(shard).replica }

// LeaderChanged returns a channel that is closed at the next change of any shard's leader. A waiter takes the channel
// before it calls OwnLeader, so that it misses no change.
func (e *Engine) LeaderChanged() <-chan struct{} { return e.leaders.changed.Next() }
