package node

import (
	"context"
	"errors"
	"path/filepath"
	"slices"
	"time"

	"connectrpc.com/connect"
	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/peer/peerv1"
	"github.com/tierq/tierq/host/peer/peerv1/peerv1connect"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/store"
	"github.com/tierq/tierq/swarm"
)

// checksDir holds the auditor's records in the data directory.
const checksDir = "checks"

// checkWakeTimeout bounds the wake of a cold replica for a check on demand.
const checkWakeTimeout = 5 * time.Second

var queueSchema = swarm.Schema{
	VerifyPair: queue.VerifyPair, DescribeKey: queue.DescribeKey, DescribeValue: queue.DescribeValue,
	IsDamage: func(err error) bool { return store.IsDamaged(err) || errors.Is(err, queue.ErrDamaged) },
}

// openAudit gives a full host its auditor. It runs before the Raft host starts.
func (n *Node) openAudit() {
	if n.cfg.Self().Role != RoleFull {
		return
	}
	c, news := n.cfg.AntiEntropy, newAuditNews(n)
	opts := swarm.AuditOptions{
		Host: auditHost{n}, Cold: coldAuditHost{n.raft}, Schema: queueSchema, Self: n.id, Version: n.cfg.Version,
		Dir:      filepath.Join(n.cfg.Data, checksDir),
		Interval: c.Interval, ScrubInterval: c.ScrubInterval, SnapshotHold: c.SnapshotHold,
		ReadBytesPerSecond: c.ReadBytesPerSecond, OnRound: news.round, OnScrub: news.scrub, ManualHeal: c.ManualHeal,
		OnError: func(err error) { n.log.Warn("a record of the checks of replicas is missing", zap.Error(err)) },
	}
	n.audit = swarm.NewAuditor(opts)
	n.openCatalogAudit(opts)
	n.registry.MustRegister(news.rounds, news.scrubs)
	n.probes.collector.Add("checks", auditCollector{n.audit})
	n.probes.collector.Add("catch_ups", prometheus.CollectorFunc(n.collectCatchUps))
	n.raft.Peers().Handle(peerv1connect.NewAuditServiceHandler(auditService{n.audit, n.catalogAudit},
		connect.WithReadMaxBytes(swarm.MaxCallBytes)))
	n.audit.Start()
}

func (n *Node) onCheckpoint(shard uint64, _ queue.ReplicaID, index queue.Index, s *store.Snapshot) {
	n.audit.Checkpointed(shard, uint64(index), auditSnapshot{s})
}

// beginCheck starts a round, or names the host that runs the shard's rounds: the leader's host, or the first host that
// can compare if the leader cannot.
func (n *Node) beginCheck(shard uint64) (swarm.Report, error) {
	ctx, cancel := context.WithTimeout(context.Background(), checkWakeTimeout)
	defer cancel()
	if err := n.raft.Cold().Wake(ctx, shard); err != nil {
		return swarm.Report{}, err
	}
	if shard == catalog.ShardID && !n.raft.Catalog().Reached(catalog.LevelCompare) {
		return swarm.Report{}, errNotUpgraded()
	}
	audit, h := n.auditOf(shard)
	able := slices.DeleteFunc(h.Members(shard), func(m swarm.Member) bool { return m.Absent != "" })
	_, leader, _, known := n.raft.Leader(shard)
	if !known || !n.Alive(leader) {
		return swarm.Report{}, &code.Error{Code: code.NoLeader, Effect: code.EffectNone, RetryAfterMs: 200}
	}
	if len(able) == 0 {
		return swarm.Report{}, refuseCheck(h.Members(shard))
	}
	runner := able[max(0, slices.IndexFunc(able, func(m swarm.Member) bool { return m.Host == leader }))].Host
	if runner != n.id {
		return swarm.Report{}, n.member.Elsewhere(runner, &code.Error{Code: code.StaleLeader, Effect: code.EffectNone})
	}
	if _, runs := h.Replica(shard); !runs {
		return swarm.Report{}, code.New(code.Unavailable, "the replica does not run yet: repeat after a pause")
	}
	return audit.Check(shard), nil
}

func errNotUpgraded() error {
	return code.New(code.LimitReached, "not every host has reported a version that compares the catalog: "+
		"start all hosts or finish the upgrade, and repeat the call")
}

// auditService implements the peer API's AuditService.
type auditService struct{ queues, catalog *swarm.Auditor }

func (s auditService) Audit(
	ctx context.Context, req *connect.Request[peerv1.AuditRequest],
) (*connect.Response[peerv1.AuditResponse], error) {
	audit := s.queues
	if req.Msg.Catalog {
		audit = s.catalog
	}
	out, err := audit.Serve(ctx, req.Msg.Request)
	if err != nil {
		return nil, connect.NewError(connect.CodeInvalidArgument, err)
	}
	return connect.NewResponse(&peerv1.AuditResponse{Response: out}), nil
}
