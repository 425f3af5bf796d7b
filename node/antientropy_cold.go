package node

import (
	"context"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/swarm"
)

// coldAuditHost implements swarm.ColdHost.
type coldAuditHost struct{ raft *host.RaftHost }

func (h coldAuditHost) Shards() int {
	if !h.raft.Cold().On() {
		return 0
	}
	return h.raft.Catalog().ShardCount()
}

func (h coldAuditHost) Next(after uint64) uint64 {
	for p := range h.raft.Catalog().PlacementsFrom(after + 1) {
		if !p.Deleted {
			return p.Shard
		}
	}
	return 0
}

func (h coldAuditHost) Resting(shard uint64) (applied uint64, ok bool) {
	note, ok := h.raft.Cold().Note(shard)
	return note.Applied, ok
}

func (h coldAuditHost) Wake(ctx context.Context, shard uint64) error {
	return h.raft.Cold().Wake(ctx, shard)
}

func (h coldAuditHost) DamagedFiles() int { return h.raft.Cold().DamagedTables() }

// auditStarted tells the auditor of a replica that has opened its state.
func (n *Node) auditStarted(shard uint64, replica queue.ReplicaID, r queue.Reader) {
	meta := r.Meta()
	m, ok := r.(*queue.QueueStateMachine)
	if !ok || meta.Applied == 0 || meta.Applied != n.raft.Cold().Rested(shard) {
		n.audit.Started(shard, uint64(replica), uint64(meta.Applied))
		return
	}
	n.audit.Woke(shard, swarm.Replica{
		ID: uint64(replica), Applied: uint64(meta.Applied), Checkpoint: m.Checkpoint(), Recovery: meta.RecoveryNumber,
	})
}
