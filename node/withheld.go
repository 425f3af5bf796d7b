package node

import (
	"context"
	"io"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/partition"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// Digest implements api.Backend.
func (n *Node) Digest(ctx context.Context, name string, partition uint32) (api.ReplicaDigest, error) {
	shard, reader, err := n.examine(ctx, name, partition)
	if err != nil {
		return api.ReplicaDigest{}, err
	}
	index, sum, err := reader.Digest()
	n.raft.ReadFailed(shard, err)
	if err != nil {
		return api.ReplicaDigest{}, code.New(code.Internal, "the digest cannot be read: see the host's log")
	}
	self, _ := n.raft.SelfReplica(shard)
	return api.ReplicaDigest{Shard: shard, Replica: self, Host: n.id, Applied: index, Digest: sum}, nil
}

// asPassing gives a DIVERGENT_COMMITTED refusal another code: moved if the refusal names a host, else NO_LEADER.
// The consume streams and outboxes of older versions go on only after such a code.
//
// moved is NOT_OWNER for streams and for receives over all partitions, and NOT_REPLICA for outboxes.
func asPassing(err error, moved code.Code) error {
	e := code.Of(err)
	if e == nil || e.Code != code.Divergent {
		return err
	}
	out := *e
	if out.Code = moved; e.LeaderHost == 0 {
		out.Code = code.NoLeader
	}
	return &out
}

// examine returns the state of this host's replica for a diagnosis, even if the replica is withheld. The state is fresh
// if a quorum answers soon.
func (n *Node) examine(ctx context.Context, name string, number uint32) (shard uint64, _ queue.Reader, err error) {
	if _, shard, err = n.member.Locate(ctx, name, &number); err != nil {
		return 0, nil, err
	}
	if err := n.raft.Cold().Wake(ctx, shard); err != nil {
		return 0, nil, err
	}
	r, runs := n.raft.Reader(shard)
	if part, err := n.member.Partition(shard); err == nil {
		r = part.State()
	} else if !runs || code.Is(err, code.ShuttingDown) {
		return 0, nil, toClient(err)
	}
	n.freshen(ctx, shard)
	return shard, r, nil
}

// ExamineShard is SaveShard for a diagnosis: it also streams a withheld replica, and needs no quorum.
func (n *Node) ExamineShard(ctx context.Context, name string, number uint32, w io.Writer) error {
	shard, r, err := n.examine(ctx, name, number)
	if err != nil {
		return err
	}
	return n.streamState(ctx, shard, r.(partition.State).Freeze(), w)
}

var (
	descQuarantined = prometheus.NewDesc("tierq_replica_quarantined",
		"1 while this host's replica of the partition is quarantined and serves nothing; absent otherwise.",
		[]string{"queue", "partition"}, nil)
	descUndecided = prometheus.NewDesc("tierq_divergent_undecided",
		"1 while this host's replica differs from another replica, and an operator must choose; absent otherwise.",
		[]string{"queue", "partition"}, nil)
)

// collectStanding shows the verdict on this host's replica of a partition, whether the replica runs or not.
func (n *Node) collectStanding(ch chan<- prometheus.Metric, name string, p *PartitionStats) {
	placement, _ := n.member.View().Placement(p.Shard)
	own, _ := placement.OnHost(n.id)
	desc := descUndecided
	if s := n.raft.Standing(p.Shard, own.ID); s.Quarantined {
		desc = descQuarantined
	} else if !s.Disputed {
		return
	}
	ch <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, 1, name, itoa(uint64(p.Partition)))
}
