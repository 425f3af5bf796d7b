package host

import (
	"context"
	"time"

	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/queue"
)

// The methods of RaftHost that concern one shard: proposals, reads, its leader and its copies.

// ProposeAsync queues a command at this host's replica of a shard, and does not wait. The engine forwards the command
// to the leader. cmd may be reused after the call. Proposals of one host to one leader keep their order. An error is a
// *code.Error with EffectNone: the command never takes effect.
//
// The call takes no goroutine, so a pipeline waits for its oldest proposal. It begins the wake of a cold replica, and
// answers NO_LEADER meanwhile.
func (h *RaftHost) ProposeAsync(shard uint64, cmd []byte, timeout time.Duration) (*Pending, error) {
	if waking, err := h.cold.waker.Begin(shard); err != nil {
		return nil, err
	} else if _, runs := h.engine.SelfReplica(shard); waking && !runs {
		return nil, engine.NoLeader(shard, nil)
	}
	return h.engine.ProposeAsync(shard, cmd, timeout)
}

// Propose proposes a command and waits for its outcome, as ProposeAsync and Wait. Without a deadline in ctx, it has
// Config.ProposeTimeout.
func (h *RaftHost) Propose(ctx context.Context, shard uint64, cmd []byte) (queue.Result, error) {
	if err := h.cold.Wake(ctx, shard); err != nil {
		return queue.Result{}, err
	}
	return h.engine.Propose(ctx, shard, cmd)
}

// Time returns the present for a shard (internal/clock/DESIGN.md). The error is CLOCK_SKEW while this host's clock
// differs from the fleet's.
func (h *RaftHost) Time(shard uint64) (ShardTime, error) { return h.engine.Time(shard) }

// Stamp returns the time for a shard's next command, which is the Stamp of Time.
func (h *RaftHost) Stamp(shard uint64) (queue.Stamp, error) {
	return h.engine.Stamp(shard)
}

// ReadIndex returns nil once a quorum has confirmed that this host's replica has applied everything that was committed
// before the call. Its errors are *code.Error with EffectNone. It returns by ctx's deadline.
//
// ReadIndex asks again when an answer is late, and takes the first answer that comes. On slow disks the new question
// would take as long as the old one.
func (h *RaftHost) ReadIndex(ctx context.Context, shard uint64) error {
	if err := h.cold.Wake(ctx, shard); err != nil {
		return err
	}
	return h.engine.ReadIndex(ctx, shard)
}

// Reader returns the read side of this host's full replica of a queue's shard.
func (h *RaftHost) Reader(shard uint64) (queue.Reader, bool) {
	return h.engine.Reader(shard)
}

// SelfReplica returns the id of this host's replica of a shard, full or witness, while it runs.
func (h *RaftHost) SelfReplica(shard uint64) (queue.ReplicaID, bool) {
	return h.engine.SelfReplica(shard)
}

// LogMarks returns the marks of this host's replica at one moment. It returns false without a replica, and with a stock
// log.
func (h *RaftHost) LogMarks(shard uint64) (LogMarks, bool) {
	return h.engine.LogMarks(shard)
}

// Membership reads a shard's membership, linearizably, at this host's full replica.
func (h *RaftHost) Membership(ctx context.Context, shard uint64) (Membership, error) {
	if err := h.cold.Wake(ctx, shard); err != nil {
		return Membership{}, err
	}
	return h.engine.Membership(ctx, shard)
}

// Leader returns the replica that leads a shard, and its host. This host's replica is asked first, and then the other
// hosts' reports. The answer may be late: a leader that has died stays until an election. ok is false if no leader is
// known.
func (h *RaftHost) Leader(shard uint64) (replica queue.ReplicaID, hostID, term uint64, ok bool) {
	return h.roster.Leader(shard)
}

// LastTerm returns the greatest term of a shard that this host has heard of, also while the shard has no leader.
func (h *RaftHost) LastTerm(shard uint64) uint64 { return h.roster.LastTerm(shard) }

// AwaitLeader returns nil once this host's replica of a shard knows a leader.
func (h *RaftHost) AwaitLeader(ctx context.Context, shard uint64) error {
	if err := h.cold.Wake(ctx, shard); err != nil {
		return err
	}
	return h.engine.AwaitLeader(ctx, shard)
}

// TransferLeader asks for another leader of a shard that this host's replica leads or follows. It returns nil when this
// host's replica knows the new leader, which must be a full replica. Proposals are refused meanwhile. After an error
// the transfer may still happen.
func (h *RaftHost) TransferLeader(ctx context.Context, shard uint64, to queue.ReplicaID) error {
	if err := h.cold.Wake(ctx, shard); err != nil {
		return err
	}
	return h.transfer.Transfer(ctx, shard, to)
}

// HandOver passes the lead of a shard from this host to another full replica, in one attempt. Proposals are refused for
// that moment. After an error this host still leads, or no leader is known.
func (h *RaftHost) HandOver(ctx context.Context, shard uint64, to queue.ReplicaID) error {
	if err := h.cold.Wake(ctx, shard); err != nil {
		return err
	}
	return h.transfer.HandOver(ctx, shard, to)
}

// Drain passes the lead of all this host's shards to other live hosts, so that a stop does not interrupt them. It ends
// with ctx, and returns how many shards this host still leads.
func (h *RaftHost) Drain(ctx context.Context) (led int) {
	return h.transfer.Drain(ctx)
}

// InSync returns how many full replicas of a shard that this host leads are in sync, this host's included.
// Quarantined replicas do not count.
func (h *RaftHost) InSync(shard uint64) int {
	if h.cold.Is(shard) {
		return min(h.cold.Copies(shard), 2)
	}
	return h.tracker.InSync(shard)
}

// AwaitInSync is InSync, but waits up to a second for the first reports of a new shard's other full replicas.
func (h *RaftHost) AwaitInSync(ctx context.Context, shard uint64) int {
	return h.tracker.AwaitInSync(ctx, shard)
}

// AwaitCopies waits until two full replicas have a committed entry of a shard that this host leads on disk, and returns
// 2, or 1 as soon as no other full replica is in sync (G1). It returns at the latest when ctx ends.
func (h *RaftHost) AwaitCopies(ctx context.Context, shard uint64, index queue.Index) int {
	return h.tracker.AwaitCopies(ctx, shard, index)
}

// Asleep says whether this host's replica of a shard sleeps: it sends and expects no heartbeats. Any use wakes it.
func (h *RaftHost) Asleep(shard uint64) bool {
	run, ok := h.engine.Replica(shard)
	return ok && h.quiescer.Asleep(run)
}

// Sleeping counts this host's replicas that sleep.
func (h *RaftHost) Sleeping() (n int) {
	for run := range h.engine.Replicas() {
		if h.quiescer.Asleep(run) {
			n++
		}
	}
	return n
}

// Busy says whether this host has lately written, or started replicas, so much that its load may explain a late commit.
func (h *RaftHost) Busy() bool { return h.engine.Busy() }
