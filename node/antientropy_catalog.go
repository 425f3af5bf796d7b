package node

import (
	"context"
	"path/filepath"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/peer/peerv1"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/swarm"
)

// catalogChecksDir holds the record of the catalog's auditor, inside checksDir.
const catalogChecksDir = "catalog"

var catalogSchema = swarm.Schema{
	DescribeKey: catalog.DescribeKey, DescribeValue: catalog.DescribeValue,
	// A record is encoded from memory when it is read, so it has no checksum to fail.
	VerifyPair: func(_, _ []byte) error { return nil }, IsDamage: func(error) bool { return false },
}

// openCatalogAudit gives the catalog an auditor of its own, with the settings and hooks of the queues' auditor. A
// comparison of the catalog then never waits for that of a large queue.
func (n *Node) openCatalogAudit(opts swarm.AuditOptions) {
	opts.Host, opts.Cold, opts.Schema, opts.InMemory = catalogAuditHost{auditHost{n}}, nil, catalogSchema, true
	opts.Dir, opts.OnScrub = filepath.Join(opts.Dir, catalogChecksDir), func(uint64, error) {}
	n.catalogAudit = swarm.NewAuditor(opts)
	n.probes.collector.Add("catalog", prometheus.CollectorFunc(n.collectCatalogStanding))
	n.catalogAudit.Start()
}

// auditOf returns the auditor of a shard, and its host.
func (n *Node) auditOf(shard uint64) (*swarm.Auditor, swarm.Host) {
	if shard == catalog.ShardID {
		return n.catalogAudit, catalogAuditHost{auditHost{n}}
	}
	return n.audit, auditHost{n}
}

// onCatalogStarted asks for a comparison after a restart, which makes the state anew from a snapshot and the log.
func (n *Node) onCatalogStarted(replica queue.ReplicaID) {
	n.catalogAudit.Stopped(catalog.ShardID)
	n.catalogAudit.Started(catalog.ShardID, uint64(replica), n.raft.Catalog().Version())
}

func (n *Node) onCatalogCopied() { n.catalogAudit.Installed(catalog.ShardID) }

func (n *Node) onCatalogCheckpoint(index uint64, v *catalog.View) {
	n.catalogAudit.Checkpointed(catalog.ShardID, index, catalogSnapshot{v})
}

// catalogAuditHost implements swarm.Host for the catalog. Verdicts and evidence take the same way as those of a queue.
type catalogAuditHost struct{ auditHost }

func (h catalogAuditHost) Replica(shard uint64) (swarm.Replica, bool) {
	raft := h.n.raft
	id, _ := raft.SelfReplica(shard)
	v, index := raft.CatalogReplica()
	if v == nil || shard != catalog.ShardID {
		return swarm.Replica{}, false
	}
	_, leader, _, _ := raft.Leader(shard)
	return swarm.Replica{
		ID: uint64(id), LeaderHost: leader, Applied: index, SizeBytes: v.RecordBytes(),
		Quarantined: raft.Standing(shard, id).Quarantined,
	}, true
}

func (h catalogAuditHost) Snapshot(uint64) (swarm.Snapshot, uint64, error) {
	v, index := h.n.raft.CatalogReplica()
	if v == nil {
		return nil, 0, errStopped
	}
	return catalogSnapshot{v}, index, nil
}

// CheckMedium has nothing to read. The checksums of the catalog's snapshot and log are checked at each start.
func (catalogAuditHost) CheckMedium(uint64, swarm.Pace) error { return nil }

func (catalogAuditHost) Suspect(uint64) bool { return false }

func (catalogAuditHost) Unproven() []uint64 { return nil }

// Members leaves all other replicas out until every host is upgraded. An older host would go on reading from a
// quarantined replica.
func (h catalogAuditHost) Members(shard uint64) []swarm.Member {
	members := h.auditHost.Members(shard)
	for i, m := range members {
		if m.Host != h.n.id && !h.n.raft.Catalog().Reached(catalog.LevelCompare) {
			members[i].Absent = "the catalog is compared once every host is upgraded"
		}
	}
	return members
}

func (h catalogAuditHost) Propose(ctx context.Context, _, _ uint64) (uint64, error) {
	if !h.n.raft.Catalog().Reached(catalog.LevelCompare) {
		return 0, errNotUpgraded()
	}
	return h.n.raft.CheckpointCatalog(ctx)
}

func (h catalogAuditHost) Call(ctx context.Context, host uint64, request []byte) ([]byte, error) {
	return h.call(ctx, host, &peerv1.AuditRequest{Request: request, Catalog: true})
}

// catalogSnapshot implements swarm.Snapshot.
type catalogSnapshot struct{ v *catalog.View }

func (s catalogSnapshot) Scan(from []byte, yield func(key, value []byte) error) error {
	return s.v.Records(from, yield)
}

func (s catalogSnapshot) CheckInvariants(swarm.Pace) (broken string, _ error) {
	if err := s.v.Check(); err != nil {
		broken = err.Error()
	}
	return broken, nil
}

func (catalogSnapshot) Close() error { return nil }

// addCatalogStandings gives the hosts the standings of their replicas of the catalog.
func (n *Node) addCatalogStandings(hosts []api.HostInfo) {
	for i := range hosts {
		hosts[i].Catalog = n.catalogStanding(hosts[i].ID)
	}
}

// catalogStanding leaves a dispute out once its other side is gone. The mark stays until the next round, and the
// operator must not be told to discard the remaining side too.
func (n *Node) catalogStanding(hostID uint64) (out api.CatalogStanding) {
	p := n.member.Placement(catalog.ShardID)
	own, _ := p.OnHost(hostID)
	switch s := n.raft.Standing(catalog.ShardID, own.ID); {
	case s.Quarantined:
		return api.CatalogStanding{Quarantined: true, Heal: s.Heal}
	case s.Disputed:
		for _, r := range n.member.FullReplicas(catalog.ShardID) {
			rival := n.raft.Standing(catalog.ShardID, r.Replica).Disputed || !n.Alive(r.Host)
			out.Disputed = out.Disputed || r.Host != hostID && rival
		}
		out.Serving = out.Disputed && n.raft.ServingSide(catalog.ShardID) == own.ID
	}
	return out
}

var (
	descCatalogQuarantined = prometheus.NewDesc("tierq_catalog_quarantined",
		"1 while this host's replica of the catalog is quarantined (METADATA_QUARANTINED) and serves nothing.",
		nil, nil)
	descCatalogUndecided = prometheus.NewDesc("tierq_catalog_undecided",
		"1 while this host's replica of the catalog differs from another replica, and an operator must choose.",
		nil, nil)
)

func (n *Node) collectCatalogStanding(ch chan<- prometheus.Metric) {
	s := n.catalogStanding(n.id)
	ch <- prometheus.MustNewConstMetric(descCatalogQuarantined, prometheus.GaugeValue, bit(s.Quarantined))
	ch <- prometheus.MustNewConstMetric(descCatalogUndecided, prometheus.GaugeValue, bit(s.Disputed))
}
