package node

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/internal/advice"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/fleet"
	"github.com/tierq/tierq/node/internal/partition"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/swarm"
)

// checks implements api.Checks over a full host's auditor.
type checks struct{ n *Node }

var _ api.Checks = checks{}

func (c checks) Shard(ctx context.Context, name string, number uint32) (uint64, error) {
	_, shard, err := c.n.member.Locate(ctx, name, &number)
	return shard, err
}

func (c checks) Begin(shard uint64) (*tierqv1.BeginCheckResponse, error) {
	report, err := c.n.beginCheck(shard)
	if err != nil {
		return nil, err
	}
	return &tierqv1.BeginCheckResponse{Host: c.n.id, Round: protoRound(report)}, nil
}

func (c checks) Await(ctx context.Context, shard, host, round uint64) (*tierqv1.CheckRound, error) {
	if host == c.n.id {
		audit, _ := c.n.auditOf(shard)
		if report, ok := audit.Await(ctx, shard, round); ok {
			return protoRound(report), nil
		}
		return nil, nil
	}
	if h, ok := c.n.member.View().Host(host); !ok || h.Role != catalog.HostFull || !c.n.Alive(host) {
		return nil, nil
	}
	return nil, c.n.member.Elsewhere(host, code.New(code.NotReplica, "host %d runs the round: ask that host", host))
}

func (c checks) Status(shard uint64) *tierqv1.CheckStatusResponse {
	return c.status(shard, c.n.catchUps(), true)
}

// status takes the fleet's catch-ups. Without the history it never waits for a replica.
func (c checks) status(shard uint64, catchUps []*tierqv1.CatchUp, withHistory bool) *tierqv1.CheckStatusResponse {
	out := &tierqv1.CheckStatusResponse{Shard: shard}
	for _, r := range c.n.member.FullReplicas(shard) {
		row := c.standing(shard, r)
		for _, u := range catchUps {
			if u.Shard == shard && u.ReplicaId == row.ReplicaId {
				row.CatchUp = u
			}
		}
		if r.Host == c.n.id && withHistory {
			audit, _ := c.n.auditOf(shard)
			history, _ := audit.History(shard)
			out.Last, row.Overdue = protoRound(history.Last), history.Overdue
			row.ComparedUnixMs, row.ScrubbedUnixMs = unixMsOrZero(history.Compared), unixMsOrZero(history.Scrubbed)
			if history.Flawed && row.Standing == "ok" {
				row.Standing = "flawed"
			}
		} else if !c.n.Alive(r.Host) {
			row.Error = fmt.Sprintf("host %d is silent", r.Host)
		} else if c.n.raft.PeerCut(r.Host) {
			row.Error = fmt.Sprintf("the peer port of host %d is cut", r.Host)
		}
		out.Replicas = append(out.Replicas, row)
	}
	return out
}

func (c checks) standing(shard uint64, r partition.Replica) *tierqv1.ReplicaStanding {
	s := c.n.raft.Standing(shard, r.Replica)
	row := &tierqv1.ReplicaStanding{ReplicaId: uint64(r.Replica), Host: r.Host, Standing: "ok", Index: s.Index}
	switch {
	case s.Quarantined:
		row.Standing, row.Reason, row.Heal = "quarantined", protoText(s.Reason), s.Heal
	case s.Unproven:
		row.Standing = "unproven"
	case s.Disputed:
		row.Standing, row.Serving = "disputed", c.n.raft.ServingSide(shard) == r.Replica
	}
	return row
}

func (c checks) Diff(ctx context.Context, shard uint64) (*tierqv1.ShardDiffResponse, error) {
	audit, _ := c.n.auditOf(shard)
	evidence, _, err := audit.Evidence(ctx, shard)
	if err != nil {
		return nil, code.New(code.Unavailable, "the evidence cannot be read (%v): repeat, or see that host's log", err)
	}
	out := &tierqv1.ShardDiffResponse{Round: protoRound(evidence.Report), Incomplete: protoText(evidence.Incomplete)}
	for _, d := range evidence.Differences {
		key := &tierqv1.KeyDifference{Key: d.Key, Name: protoText(d.Name)}
		for _, s := range d.Sides {
			key.Sides = append(key.Sides, &tierqv1.KeySide{
				ReplicaId: s.Replica, Host: s.Host, Missing: s.Missing,
				Text: protoText(s.Text), Hash: s.Hash, SizeBytes: uint64(s.SizeBytes),
			})
		}
		out.Differences = append(out.Differences, key)
	}
	return out, nil
}

func (c checks) Release(shard, host uint64) error {
	switch {
	case !slices.ContainsFunc(c.n.member.FullReplicas(shard), func(r partition.Replica) bool { return r.Host == host }):
		if shard == catalog.ShardID {
			return code.New(code.InvalidArgument, "host: %d has no full replica of the catalog", host)
		}
		q, name := fleet.PartitionName(c.n.member.View(), shard)
		return code.New(code.InvalidArgument, "host: %d has no full replica of the partition, see %s",
			host, advice.In(q.Tenant, "tierq shard digest %s", name))
	case host != c.n.id:
		return c.n.member.Elsewhere(host, code.New(code.NotReplica, "host %d holds the replica: ask that host", host))
	}
	return c.n.raft.Release(shard)
}

// protoRound returns nil for the zero Report.
func protoRound(r swarm.Report) *tierqv1.CheckRound {
	if r.Round == 0 {
		return nil
	}
	out := &tierqv1.CheckRound{
		Id: r.Round, Shard: r.Shard, Index: r.Index, BeganUnixMs: unixMsOrZero(r.Began),
		Phase: string(r.Phase), Verdict: string(r.Verdict),
	}
	for _, p := range r.Replicas {
		if p.Replica == r.Serving {
			out.ServingHost = p.Host
		}
		out.Replicas = append(out.Replicas, &tierqv1.CheckedReplica{
			ReplicaId: p.Replica, Host: p.Host, Outcome: string(p.Outcome), Reason: protoText(p.Reason), Heal: p.Heal,
			Root: p.Root, Keys: p.Keys, ReadBytes: p.ReadBytes, SizeBytes: p.SizeBytes,
		})
	}
	return out
}

func unixMsOrZero(t time.Time) uint64 { return uint64(max(0, t.UnixMilli())) }

// protoText makes a text about damaged data fit for a protobuf string, which must be UTF-8.
func protoText(s string) string { return strings.ToValidUTF8(s, "?") }
