package node

import (
	"context"
	"fmt"
	"slices"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/internal/advice"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/fleet"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

const phaseProving = "proving"

// catchUps returns the fleet's replicas that fetch a state or wait for its proof.
func (n *Node) catchUps() (rows []*tierqv1.CatchUp) {
	v := n.member.View()
	for _, f := range n.withProofs(n.raft.Fetches()) {
		p, known := v.Placement(f.Shard)
		if !known || p.Deleted {
			continue
		}
		row := &tierqv1.CatchUp{
			Tenant: fleet.TenantName(v, f.Shard), Queue: fleet.QueueName(v, f.Shard), Partition: p.Partition,
			Shard: f.Shard, ReplicaId: f.Replica, Host: f.Host, Heal: f.Heal, Phase: f.Phase, Reason: f.Reason,
			MissingBytes: f.MissingBytes, FetchedBytes: f.FetchedBytes, ReusedBytes: f.ReusedBytes,
			BytesPerSecond: f.BytesPerSecond,
		}
		for _, s := range f.Sources {
			row.Sources = append(row.Sources, &tierqv1.CatchUpSource{Host: s.Host, Bytes: s.Bytes, LeftOut: s.LeftOut})
		}
		rows = append(rows, row)
	}
	return rows
}

// withProofs adds the unproven replicas whose fetch has ended.
func (n *Node) withProofs(all []peer.FetchReport) []peer.FetchReport {
	for _, s := range n.raft.Unproven() {
		f := peer.FetchReport{Shard: s.Shard, Replica: s.Replica}
		f.Phase = phaseProving
		members := (auditHost{n}).Members(s.Shard)
		if len(members) == 1 {
			q, name := fleet.PartitionName(n.member.View(), s.Shard)
			f.Reason = fmt.Sprintf("a repaired block has no other replica to compare with: restore a backup, or run "+
				"%s and accept the state with %s", advice.In(q.Tenant, "tierq shard verify %s", q.Name),
				advice.In(q.Tenant, "tierq shard release %s --host %d --yes", name, members[0].Host))
		}
		for _, m := range members {
			if m.Replica == s.Replica {
				f.Host = m.Host
			}
			if m.Absent != "" {
				f.Reason = fmt.Sprintf("host %d is not compared: %s", m.Host, m.Absent)
			}
		}
		listed := func(o peer.FetchReport) bool { return o.Shard == f.Shard && o.Replica == f.Replica }
		if f.Host != 0 && !slices.ContainsFunc(all, listed) {
			all = append(all, f)
		}
	}
	return all
}

func (c checks) CatchUps(ctx context.Context, queue string, ownTenant bool) ([]*tierqv1.CatchUp, error) {
	if queue != "" {
		if _, err := c.Shard(ctx, queue, 0); err != nil {
			return nil, err
		}
	}
	return slices.DeleteFunc(c.n.catchUps(), func(r *tierqv1.CatchUp) bool {
		q, _ := c.n.member.View().QueueOfShard(r.Shard)
		return queue != "" && r.Queue != queue || (queue != "" || ownTenant) && q.Tenant != api.TenantOf(ctx)
	}), nil
}

var (
	descCatchUps = prometheus.NewDesc("tierq_catchup_replicas",
		"This host's replicas that catch up, by phase.", []string{"phase"}, nil)
	descCatchUpRest = prometheus.NewDesc("tierq_catchup_remaining_bytes",
		"Bytes that this host's running fetches have listed and not received yet.", nil, nil)
	descCatchUpEnds = prometheus.NewDesc("tierq_catchup_fetches_total",
		"This host's fetches, by result: fetched, healed, or given_up.", []string{"result"}, nil)
	descCatchUpHolds = prometheus.NewDesc("tierq_catchup_holds",
		"Fetching replicas for which this host keeps a Raft log.", nil, nil)
	descStreamed = prometheus.NewDesc("tierq_catchup_streamed_bytes_total",
		"Bytes of whole states that this host has sent through Raft's stream.", nil, nil)
)

// collectCatchUps shows the host's part in catch-up.
func (n *Node) collectCatchUps(ch chan<- prometheus.Metric) {
	byPhase := map[string]float64{peer.PhaseWaiting: 0, peer.PhaseListing: 0, "copying": 0, "building": 0,
		peer.PhaseSwitching: 0, peer.PhaseReplaying: 0, phaseProving: 0, peer.PhaseGivenUp: 0}
	var rest uint64
	for _, r := range n.catchUps() {
		if r.Host != n.id {
			continue
		}
		if byPhase[r.Phase]++; r.Phase != peer.PhaseGivenUp {
			rest += r.MissingBytes - min(r.MissingBytes, r.FetchedBytes)
		}
	}
	for phase, count := range byPhase {
		ch <- prometheus.MustNewConstMetric(descCatchUps, prometheus.GaugeValue, count, phase)
	}
	s := n.raft.CatchUpStats()
	for result, count := range map[string]uint64{"fetched": s.Fetched, "healed": s.Healed, "given_up": s.GivenUp} {
		ch <- prometheus.MustNewConstMetric(descCatchUpEnds, prometheus.CounterValue, float64(count), result)
	}
	ch <- prometheus.MustNewConstMetric(descCatchUpRest, prometheus.GaugeValue, float64(rest))
	ch <- prometheus.MustNewConstMetric(descCatchUpHolds, prometheus.GaugeValue, float64(s.Holds))
	ch <- prometheus.MustNewConstMetric(descStreamed, prometheus.CounterValue, float64(s.StreamedBytes))
}
