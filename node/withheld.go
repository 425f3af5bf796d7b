package node

import (
	"context"
	"errors"
	"fmt"
	"io"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// haltedRetry is when a caller should ask a partition again that has no sound replica, in milliseconds.
const haltedRetry = 500

// onWithheld takes the desk from a replica that must serve nothing, or gives the replica a new desk.
func (n *Node) onWithheld(shard uint64, replica queue.ReplicaID, r queue.Reader, withheld bool) {
	if withheld {
		if d := n.deskHere(shard); d != nil {
			d.fence.closed.Store(true)
		}
		n.stopDesk(shard)
		return
	}
	n.startDesk(shard, replica, r)
	n.reloadDesk(shard) // the replica has applied entries while the desk opened
	leader, _, term, _ := n.raft.Leader(shard)
	if leader != 0 {
		n.onLeader(shard, leader, term)
	}
}

func (n *Node) deskHere(shard uint64) *desk {
	n.mu.RLock()
	defer n.mu.RUnlock()
	return n.desks[shard]
}

// withholds implements withholder.
func (n *Node) withholds(host, shard uint64) bool { return n.raft.Withheld(shard, host) }

// handsOn implements withholder. A host of an older version leads on during a dispute.
func (n *Node) handsOn(host, shard uint64) bool {
	return n.withholds(host, shard) && !n.raft.Peers().IgnoresStandings(host)
}

// withholder is the part of a fleet that knows which replicas serve nothing; Node is one.
type withholder interface {
	// withholds says whether a host's replica of a shard must serve nothing.
	withholds(host, shard uint64) bool
	// handsOn says whether such a host also knows so, and gives up its lead and its homes.
	handsOn(host, shard uint64) bool
}

func (d *desk) withholds(host uint64) bool {
	w, ok := d.fleet.(withholder)
	return ok && w.withholds(host, d.shard)
}

func (d *desk) handsOn(host uint64) bool {
	w, ok := d.fleet.(withholder)
	return ok && w.handsOn(host, d.shard)
}

// servingHost returns another host that can answer for a shard, the leader's if possible; 0 if there is none.
func (n *Node) servingHost(shard uint64) uint64 {
	_, leader, _, _ := n.raft.Leader(shard)
	return deskHost(n.FullReplicas(shard), leader, n.id, func(host uint64) bool {
		return n.Alive(host) && !n.withholds(host, shard)
	})
}

// divergent is the answer for a shard that is halted, or whose replica on this host is withheld.
func (n *Node) divergent(shard uint64) *code.Error {
	v := n.view()
	p, _ := v.Placement(shard)
	name := fmt.Sprintf("%s/%d", queueName(v, shard), p.Partition)
	to, ok := v.Host(n.servingHost(shard))
	if !ok || n.raft.Halted(shard) {
		e := code.New(code.Divergent, "partition %s is stopped: a replica is quarantined, and no sound one can serve: "+
			"start a sound replica's host, or accept the quarantined state with `tierq shard release`", name)
		e.RetryAfterMs = haltedRetry
		return e
	}
	why := "may differ from the one that serves"
	own, _ := p.OnHost(n.id)
	if s := n.raft.Standing(shard, own.ID); s.Quarantined {
		why = "is quarantined"
	} else if s.Unproven {
		why = "has caught up, and waits for its proof"
	}
	e := code.New(code.Divergent, "the replica of %s on host %d %s: go to host %d at %s",
		name, n.id, why, to.ID, to.ClientAddr)
	e.LeaderHost, e.LeaderAPI, e.HomeHost, e.HomeAPI = to.ID, to.ClientAddr, to.ID, to.ClientAddr
	return e
}

// divert is divergent for a call that may be forwarded.
func (n *Node) divert(shard uint64) error {
	e := n.divergent(shard)
	if e.LeaderHost == 0 {
		return e
	}
	return &api.ElsewhereError{Host: e.LeaderHost, Cause: e}
}

// asPassing gives a DIVERGENT_COMMITTED refusal another code: moved if the refusal names a host, else NO_LEADER.
// The consume streams and outboxes of older versions go on only after such a code.
func asPassing(err error, moved code.Code) error {
	e, ok := errors.AsType[*code.Error](err)
	if !ok || e.Code != code.Divergent {
		return err
	}
	out := *e
	if out.Code = moved; e.LeaderHost == 0 {
		out.Code = code.NoLeader
	}
	return &out
}

// refuseWithheld refuses to give a home or the lead to a withheld replica.
func (n *Node) refuseWithheld(host, shard uint64) error {
	if !n.withholds(host, shard) {
		return nil
	}
	return code.New(code.InvalidArgument, "the replica of host %d is quarantined, in a dispute or not proven yet, "+
		"and serves nothing: choose another host, and run `tierq doctor`", host)
}

// servingReader returns the state of this host's replica, unless the replica is withheld.
func (n *Node) servingReader(shard uint64) (queue.Reader, bool) {
	r, ok := n.raft.Reader(shard)
	return r, ok && !n.withholds(n.id, shard)
}

// examine returns the state of this host's replica for a diagnosis, even if the replica is withheld. The state is fresh
// if a quorum answers soon.
func (n *Node) examine(ctx context.Context, name string, partition uint32) (shard uint64, r queue.Reader, err error) {
	q, err := n.queueWith(ctx, name, &partition)
	if err != nil {
		return 0, nil, err
	}
	if shard, err = n.shardOf(q, &partition); err != nil {
		return 0, nil, err
	}
	r, runs := n.raft.Reader(shard)
	if d, err := n.desk(shard); err == nil {
		r = d.reader
	} else if !runs || code.Is(err, code.ShuttingDown) {
		return 0, nil, n.toClient(err)
	}
	ctx, cancel := briefly(ctx)
	defer cancel()
	_ = n.raft.ReadIndex(ctx, shard)
	return shard, r, nil
}

// ExamineShard is SaveShard for a diagnosis: it also streams a withheld replica, and needs no quorum.
func (n *Node) ExamineShard(ctx context.Context, name string, partition uint32, w io.Writer) error {
	shard, r, err := n.examine(ctx, name, partition)
	if err != nil {
		return err
	}
	return n.streamState(ctx, shard, r, w)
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
	placement, _ := n.view().Placement(p.Shard)
	own, _ := placement.OnHost(n.id)
	desc := descUndecided
	if s := n.raft.Standing(p.Shard, own.ID); s.Quarantined {
		desc = descQuarantined
	} else if !s.Disputed {
		return
	}
	ch <- prometheus.MustNewConstMetric(desc, prometheus.GaugeValue, 1, name, itoa(uint64(p.Partition)))
}
