package quiesce

import (
	"sync"

	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/host/peer"
)

// maxStopNotices bounds the notices of cold leaders that are queued for one other host. Dropping a notice is safe: the
// follower that misses it campaigns, which only wakes the shard again.
const maxStopNotices = 4096

// stopNotices queues the news that a leader has gone cold, for hosts that the peer API cannot reach. The notices travel
// in the host heartbeats (host/FORMAT.md#pulse). Safe for concurrent use.
type stopNotices struct {
	added *task.Broadcast

	mu      sync.Mutex
	waiting map[uint64][]raftpb.Entry // by host
}

func (n *stopNotices) add(to uint64, leader peer.ShardReport) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.waiting == nil {
		n.waiting = map[uint64][]raftpb.Entry{}
	}
	if len(n.waiting[to]) < maxStopNotices {
		n.waiting[to] = append(n.waiting[to], raftpb.Entry{
			ClientID: leader.Shard, SeriesID: leader.Replica, Term: leader.Term, Index: leader.LastIndex,
			Key: leader.DueMs,
		})
	}
	n.added.Signal()
}

func (n *stopNotices) take(to uint64) []raftpb.Entry {
	n.mu.Lock()
	defer n.mu.Unlock()
	entries := n.waiting[to]
	delete(n.waiting, to)
	return entries
}

// decodeStops converts the notices in a host heartbeat into the reports of cold leaders.
func decodeStops(entries []raftpb.Entry) (stopped []peer.ShardReport) {
	for _, e := range entries {
		stopped = append(stopped, peer.ShardReport{
			Shard: e.ClientID, Replica: e.SeriesID, Leader: e.SeriesID, Term: e.Term, LastTerm: e.Term,
			LastIndex: e.Index, Applied: e.Index, DueMs: e.Key, Cold: true,
		})
	}
	return stopped
}
