package node

import (
	"context"
	"errors"
	"slices"

	"connectrpc.com/connect"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/host/peer/peerv1"
	"github.com/tierq/tierq/host/peer/peerv1/peerv1connect"
	"github.com/tierq/tierq/node/internal/fleet"
	"github.com/tierq/tierq/node/internal/partition"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/store"
	"github.com/tierq/tierq/swarm"
)

var (
	errOlderVersion = errors.New("the host runs an older version")
	errStopped      = errors.New("the replica has stopped")
)

// auditHost implements swarm.Host. It uses no partition in service, because a quarantined replica is compared too.
type auditHost struct{ n *Node }

func (h auditHost) machine(shard uint64) (*queue.QueueStateMachine, bool) {
	reader, runs := h.n.raft.Reader(shard)
	m, ok := reader.(*queue.QueueStateMachine)
	return m, runs && ok
}

// stored returns the keys of a replica that runs or is cold.
func (h auditHost) stored(shard uint64) (keys *store.Shard, ok bool) {
	if m, runs := h.machine(shard); runs {
		return m.Shard(), true
	}
	ok = h.n.raft.Cold().Read(shard, func(m *queue.QueueStateMachine) { keys = m.Shard() })
	return keys, ok
}

func (h auditHost) Replica(shard uint64) (swarm.Replica, bool) {
	raft := h.n.raft
	id, runs := raft.SelfReplica(shard)
	m, open := h.machine(shard)
	if !runs || !open || fleet.TenantName(raft.Catalog(), shard) == catalog.StagingTenant {
		return swarm.Replica{}, false
	}
	_, leader, _, _ := raft.Leader(shard)
	meta, standing := m.Meta(), raft.Standing(shard, id)
	return swarm.Replica{
		ID: uint64(id), LeaderHost: leader, Applied: uint64(meta.Applied), Checkpoint: m.Checkpoint(),
		Recovery: meta.RecoveryNumber, SizeBytes: meta.Counters.Bytes, Unused: meta.Last == 0,
		Quarantined: standing.Quarantined, Unproven: standing.Unproven,
	}, true
}

func (h auditHost) Snapshot(shard uint64) (swarm.Snapshot, uint64, error) {
	keys, ok := h.stored(shard)
	if !ok {
		return nil, 0, errStopped
	}
	s := keys.Snapshot()
	meta, _, err := queue.PositionOf(s)
	if err != nil {
		return nil, 0, errors.Join(err, s.Close())
	}
	return auditSnapshot{s}, uint64(meta.Applied), nil
}

func (h auditHost) CheckMedium(shard uint64, pace swarm.Pace) error {
	keys, ok := h.stored(shard)
	if !ok {
		return errStopped
	}
	return keys.Scrub(pace)
}

func (h auditHost) Suspect(shard uint64) bool {
	if keys, ok := h.stored(shard); ok {
		return keys.Suspect()
	}
	return h.n.raft.Cold().Is(shard) // The state does not open.
}

func (h auditHost) Members(shard uint64) (out []swarm.Member) {
	n := h.n
	for _, r := range n.member.FullReplicas(shard) {
		m := swarm.Member{Replica: uint64(r.Replica), Host: r.Host}
		standing := n.raft.Standing(shard, r.Replica)
		m.Quarantined, m.Unproven = standing.Quarantined, standing.Unproven
		if level, reported := n.raft.Peers().FormatLevel(r.Host); !n.Alive(r.Host) {
			m.Absent = "the host is silent"
		} else if !n.member.Linked(n.id, r.Host, host.PeerPort) {
			m.Absent = "a peer port between the hosts is cut"
		} else if !n.member.Linked(n.id, r.Host, host.RaftPort) {
			m.Absent = "a Raft port between the hosts is cut"
		} else if reported && level < queue.LevelLife {
			m.Absent = errOlderVersion.Error()
		} else if h.catchesUp(shard, m.Replica) {
			m.Absent = "the replica is catching up"
		}
		out = append(out, m)
	}
	return out
}

// catchesUp says whether a replica fetches a state in place of entries, and so would not reach a checkpoint.
func (h auditHost) catchesUp(shard, replica uint64) bool {
	return slices.ContainsFunc(h.n.raft.Fetches(), func(f peer.FetchReport) bool {
		applies := f.Phase == peer.PhaseReplaying || f.Heal && f.Phase != peer.PhaseSwitching
		return f.Shard == shard && f.Replica == replica && !applies
	})
}

func (h auditHost) Unproven() (shards []uint64) {
	for _, s := range h.n.raft.Unproven() {
		shards = append(shards, s.Shard)
	}
	return slices.Compact(shards)
}

func (h auditHost) Proven(shard, replica, index uint64) error {
	return h.n.raft.Proven(shard, queue.ReplicaID(replica), index)
}

func (h auditHost) Deleted(shard uint64) bool {
	p, _ := h.n.raft.Catalog().Placement(shard)
	return p.Deleted
}

func (h auditHost) Propose(ctx context.Context, shard, checkpoint uint64) (uint64, error) {
	stamp, err := h.n.raft.Stamp(shard)
	if err != nil {
		return 0, err
	}
	cmd, err := queue.EncodeCommand(nil, &queue.Retention{Stamp: stamp, CheckpointID: checkpoint})
	if err != nil {
		return 0, err
	}
	res, err := h.n.raft.Propose(ctx, shard, cmd)
	if err != nil {
		return 0, err
	}
	return uint64(res.Index), partition.Refusal(res)
}

func (h auditHost) Call(ctx context.Context, host uint64, request []byte) ([]byte, error) {
	return h.call(ctx, host, &peerv1.AuditRequest{Request: request})
}

func (h auditHost) call(ctx context.Context, host uint64, request *peerv1.AuditRequest) ([]byte, error) {
	httpClient, base := h.n.raft.Peers().Client(host)
	client := peerv1connect.NewAuditServiceClient(httpClient, base, connect.WithReadMaxBytes(swarm.MaxCallBytes))
	resp, err := client.Audit(ctx, connect.NewRequest(request))
	switch {
	case err == nil:
		return resp.Msg.Response, nil
	case connect.CodeOf(err) == connect.CodeUnimplemented:
		return nil, errOlderVersion
	case ctx.Err() != nil:
		return nil, errors.New("the host did not answer in time")
	}
	return nil, peer.FromConnect(err)
}

func (h auditHost) Enforce(r swarm.Report, own swarm.ReplicaReport) error {
	raft, id := h.n.raft, queue.ReplicaID(own.Replica)
	switch own.Outcome {
	case swarm.OutcomeWrong:
		return raft.Quarantine(r.Shard, id, r.Index, own.Reason, own.Heal)
	case swarm.OutcomeDifferent:
		return raft.Dispute(r.Shard, id, r.Index, queue.ReplicaID(r.Serving))
	case swarm.OutcomeNotCompared: // a rebuild may still have to copy this side
		return nil
	}
	return raft.EndDispute(r.Shard)
}

func (h auditHost) Damaged(shard uint64, err error) { h.n.raft.ReadFailed(shard, err) }

func (h auditHost) LowSpace() bool { return h.n.raft.SpaceIsLow() }

func (h auditHost) SaveEvidence(shard, replica uint64, data []byte) error {
	return h.n.raft.SaveEvidence(shard, queue.ReplicaID(replica), data)
}

func (h auditHost) Evidence(shard uint64) ([]byte, error) { return h.n.raft.Evidence(shard) }

// auditSnapshot implements swarm.Snapshot.
type auditSnapshot struct{ *store.Snapshot }

func (s auditSnapshot) CheckInvariants(pace swarm.Pace) (broken string, err error) {
	err = queue.CheckSnapshot(s.Snapshot, pace)
	if errors.Is(err, queue.ErrCorrupt) {
		return err.Error(), nil
	}
	return "", err
}
