package node

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/fleet"
	"github.com/tierq/tierq/node/internal/partition"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/home"
)

// QueueStats is what /stats shows of one queue on this host. Frozen names: only fields are added.
type QueueStats struct {
	Queue      string           `json:"queue"`
	ID         uint64           `json:"id"`
	Host       uint64           `json:"host"`
	Partitions []PartitionStats `json:"partitions"`
}

// PartitionStats is one partition at one applied index. Leader is 0 while none is known.
type PartitionStats struct {
	Partition   int            `json:"partition"`
	Shard       uint64         `json:"shard"`
	Here        bool           `json:"here"` // this host holds a full replica
	Replica     uint64         `json:"replica,omitempty"`
	LeaderHost  uint64         `json:"leader_host"`
	Term        uint64         `json:"leader_epoch"`
	QuorumState int            `json:"quorum_state"`
	DataCopies  int            `json:"data_copies"` // known at the leader's host only
	Applied     uint64         `json:"applied"`
	LogCommit   uint64         `json:"log_commit"` // the Raft log's marks, read after the rest; all 0 where they are not known
	LogLast     uint64         `json:"log_last"`
	LogSnapshot uint64         `json:"log_snapshot"`
	Clock       uint64         `json:"clock_unix_ms"`
	Last        uint64         `json:"last_address"`
	Line        uint64         `json:"line"`
	FormatLevel uint32         `json:"format_level"`
	Recovery    uint64         `json:"recovery_number"`
	Counters    queue.Counters `json:"counters"`
	Groups      []GroupStats   `json:"groups"`
	FillRatio   float64        `json:"fill_ratio"` // publishes are refused at 1

	// HistoryBytes is how much of their limit the histories of failed attempts use.
	HistoryBytes uint64 `json:"history_bytes,omitempty"`
	// Withheld says that this host's replica is quarantined, or does not serve during a dispute. Here is then false.
	Withheld bool `json:"withheld,omitempty"`
	// Cold says that this host's replica is stopped until its next use.
	Cold bool `json:"cold,omitempty"`
	// Unmatched and Schedules are those of queue.Meta. ScheduleFault is known at the leader's host only.
	Unmatched     uint64 `json:"unmatched,omitempty"`
	UnmatchedKept uint64 `json:"unmatched_kept,omitempty"`
	Schedules     uint64 `json:"schedules,omitempty"`
	ScheduleFault string `json:"schedule_fault,omitempty"`
	// LostWithoutGroup is that of queue.Meta.
	LostWithoutGroup uint64 `json:"lost_without_group,omitempty"`
}

// GroupStats is one group; what is known at its home only is 0 elsewhere.
type GroupStats struct {
	Name           string              `json:"name"`
	ID             uint64              `json:"id"`
	HomeReplica    uint64              `json:"home_replica"`
	HomeHost       uint64              `json:"home_host"`
	Epoch          uint64              `json:"epoch"`
	Start          uint64              `json:"start"`
	Floor          uint64              `json:"floor"`
	WatermarkBytes int                 `json:"watermark_bytes"`
	MaxInFlight    uint32              `json:"max_in_flight"`
	MaxPerConsumer uint32              `json:"max_in_flight_per_consumer"` // 0: no limit of its own
	Counters       queue.GroupCounters `json:"counters"`
	AtHome         *home.GroupStats    `json:"at_home,omitempty"`
	// DeadLetterQueue is where dead letters go on to, Exports how many are on their way or wait for it.
	DeadLetterQueue string       `json:"dead_letter_queue,omitempty"`
	Exports         uint64       `json:"exports"`
	Parked          *ParkedStats `json:"parked,omitempty"`
	// Account is the group's messages by state; at the home only.
	Account *queue.Account `json:"account,omitempty"`
	// Filtered says that the group has a filter.
	Filtered bool `json:"filtered,omitempty"`
}

// ParkedStats is why dead letters do not go on to their dead-letter queue; at the home only.
type ParkedStats struct {
	Code            string `json:"code"`
	Text            string `json:"text"`
	ForMs           uint64 `json:"for_ms"`
	Address         uint64 `json:"address"`
	DeadLetterQueue string `json:"dead_letter_queue"`
}

// stats reads one queue; every partition at one applied index.
func (n *Node) stats(ctx context.Context, name string) (any, error) {
	if tenant, own, ok := strings.Cut(name, "/"); ok {
		id, err := n.access.Resolve(ctx, tenant)
		if err != nil {
			return nil, err
		}
		ctx, name = api.WithTenantID(ctx, tenant, id), own
	}
	q, err := n.member.Queue(ctx, name)
	if err != nil {
		return nil, err
	}
	return n.queueStats(q), nil
}

func (n *Node) allStats(ctx context.Context) (any, error) { return n.statsPage(ctx, "", 0) }

// statsPage reads the queues that follow one, by tenant and name. A limit of 0 is none.
func (n *Node) statsPage(ctx context.Context, after string, limit int) (any, error) {
	last := catalog.QueueKey{Tenant: catalog.DefaultTenant, Name: after}
	if tenant, name, ok := strings.Cut(after, "/"); ok || after == "" {
		last = catalog.QueueKey{Tenant: tenant, Name: name}
	}
	out, v := []QueueStats{}, n.member.View()
	for _, tenant := range v.Owners() {
		var from string
		if tenant < last.Tenant {
			continue
		} else if tenant == last.Tenant {
			from = last.Name + "\x00"
		}
		for q := range v.QueuesFrom(tenant, from) {
			if ctx.Err() != nil {
				return nil, code.New(code.DeadlineExceeded, "too many queues for one answer: read pages with &limit=1000")
			}
			if out = append(out, n.queueStats(q)); len(out) == limit {
				return out, nil
			}
		}
	}
	return out, nil
}

func (n *Node) queueStats(q catalog.Queue) QueueStats {
	out := QueueStats{Queue: fleet.QualifiedName(q), ID: q.ID, Host: n.id}
	for i, shard := range q.Shards {
		out.Partitions = append(out.Partitions, n.partitionStats(i, shard))
	}
	return out
}

func (n *Node) partitionStats(number int, shard uint64) PartitionStats {
	at := n.member.Leadership(shard)
	p := PartitionStats{
		Partition: number, Shard: shard, Groups: []GroupStats{},
		LeaderHost: at.LeaderHost, Term: at.Term, DataCopies: int(at.DataCopies), QuorumState: int(at.QuorumState),
	}
	if p.Withheld = n.member.Withholds(n.id, shard); !p.Withheld {
		n.member.Peek(shard, func(part *partition.Partition) { n.fillPartition(&p, part) })
	}
	return p
}

func (n *Node) fillPartition(p *PartitionStats, part *partition.Partition) {
	meta, groups := part.State().ReadStats()
	p.Here, p.Replica, p.Cold = true, uint64(part.Self()), part.IsCold()
	p.Applied, p.Clock, p.Last, p.Line = uint64(meta.Applied), uint64(meta.Clock), uint64(meta.Last), uint64(meta.Line)
	p.FormatLevel, p.Recovery, p.Counters = meta.FormatLevel, meta.RecoveryNumber, meta.Counters
	p.HistoryBytes = part.HistoryBytes()
	p.FillRatio = partition.FillRatio(meta.Options, meta.WantedCounters())
	p.UnmatchedKept, p.LostWithoutGroup = meta.UnmatchedKept.Total(), meta.LostWithoutGroup
	p.Unmatched, p.Schedules, p.ScheduleFault = meta.Unmatched, meta.Schedules, part.ScheduleFault()
	atHome := part.HomeStats()
	for _, g := range groups {
		gs := GroupStats{
			Name: g.Name, ID: uint64(g.ID), HomeReplica: uint64(g.Home), Epoch: uint64(g.Epoch), Start: uint64(g.Start), Floor: uint64(g.Floor),
			WatermarkBytes: g.WatermarkBytes, MaxInFlight: g.Config.MaxInFlight, MaxPerConsumer: g.Config.MaxInFlightPerConsumer, Counters: g.Counters,
		}
		if h, ok := n.member.View().HostOf(part.Shard(), g.Home); ok {
			gs.HomeHost = h.ID
		}
		if s, ok := atHome[g.ID]; ok && g.Home == part.Self() {
			gs.AtHome = &s
		}
		if g.Home == part.Self() {
			if a, err := part.Account(&g, partition.ForScrapes); err == nil {
				gs.Account = &a
			}
		}
		gs.DeadLetterQueue, gs.Exports, gs.Filtered = g.Config.DeadLetterQueue, g.Exports, g.Config.Filter != ""
		if x := part.ParkedExport(g.ID); x != nil {
			gs.Parked = &ParkedStats{Code: x.Code.String(), Text: x.Text, ForMs: uint64(x.For.Milliseconds()), Address: uint64(x.Address), DeadLetterQueue: x.Queue}
		}
		p.Groups = append(p.Groups, gs)
	}
	if m, ok := n.raft.LogMarks(part.Shard()); ok {
		p.LogCommit, p.LogLast, p.LogSnapshot = m.Commit, m.Last, m.Snapshot
	}
}

// healthy is nil while the process works: a failed fsync ends it, so there is no unhealthy state that answers.
func (n *Node) healthy() error {
	if n.member.Closing() {
		return code.New(code.ShuttingDown, "")
	}
	return nil
}

// ready is nil once the host is in its fleet and every shard that it holds has a leader. A shard that is waking
// counts as cold: a host with many queues is nearly always waking one, and would hardly ever be ready.
func (n *Node) ready() error {
	if err := n.healthy(); err != nil {
		return err
	}
	ctx, cancel := context.WithCancel(context.Background())
	cancel() // only ask, do not wait
	if err := n.raft.AwaitReady(ctx); err != nil {
		return err
	}
	if c := n.raft.Condition(n.id); c.State == host.Stalled {
		return fmt.Errorf("the host's %s is stalled for %v", c.Cause, c.Delay.Round(time.Second))
	}
	var errs []error
	for shard := range n.member.InService() {
		if n.raft.Cold().Waking(shard) {
			continue
		}
		if _, host, _, ok := n.raft.Leader(shard); !ok || !n.member.Works(host) {
			errs = append(errs, fmt.Errorf("shard %d has no leader", shard))
		}
	}
	return errors.Join(errs...)
}

// gatherer joins our series with the engine's own.
func (n *Node) gatherer() prometheus.Gatherer {
	return prometheus.Gatherers{n.registry, n.raft.EngineGatherer()}
}

// collector reads gauges when they are asked for.
type collector struct{ n *Node }

var (
	descUptime   = prometheus.NewDesc("tierq_host_uptime_seconds", "Time since this host started.", nil, nil)
	descReplicas = prometheus.NewDesc("tierq_replicas", "Full replicas that run on this host.", nil, nil)
	descQuorum   = prometheus.NewDesc("tierq_quorum_state",
		"State of the partition: 0 healthy, 1 soft (a full replica lags or is down), 2 read-only (publishes "+
			"are refused), 3 electing (no leader), 4 quarantined (no sound full replica can serve). Only the "+
			"leader's host shows 1 and 2.", []string{"queue", "partition"}, nil)
	descTerm = prometheus.NewDesc("tierq_leader_epoch",
		"Raft term of the partition's leader, which rises with each election; 0 while this host knows no "+
			"leader.", []string{"queue", "partition"}, nil)
	descLast = prometheus.NewDesc("tierq_partition_last_address",
		"Address of the newest message that this replica has applied. A lasting decrease means lost data, unless the "+
			"queue was recreated or restored.", []string{"queue", "partition"}, nil)
	descStored = prometheus.NewDesc("tierq_partition_messages",
		"Messages that the partition stores, including dead letters and the backlog of a queue without a "+
			"group.", []string{"queue", "partition"}, nil)
	descBytes = prometheus.NewDesc("tierq_partition_bytes",
		"Bytes of the bodies, keys and headers that the partition stores.", []string{"queue", "partition"}, nil)
	descLag = prometheus.NewDesc("tierq_group_unfinished",
		"The group's backlog: messages that are neither finished nor dead letters.",
		[]string{"queue", "partition", "group"}, nil)
	descFlight = prometheus.NewDesc("tierq_group_in_flight",
		"Messages that are leased to the group's consumers now. Only the home has this series.",
		[]string{"queue", "partition", "group"}, nil)
	descWaiting = prometheus.NewDesc("tierq_group_waiting_receives",
		"Receives that wait for a message of the group. Only the home has this series.",
		[]string{"queue", "partition", "group"}, nil)
	descRetries = prometheus.NewDesc("tierq_group_retries_total",
		"Retries that the group has scheduled after failed deliveries, such as nacks and expired leases.",
		[]string{"queue", "partition", "group"}, nil)
	descExports = prometheus.NewDesc("tierq_outbox_waiting", "Dead letters on their way to the dead-letter queue, or waiting for it.", []string{"queue", "partition", "group"}, nil)
	descParked  = prometheus.NewDesc("tierq_outbox_parked_seconds",
		"Time for which the group's dead letters have been unable to move to the dead-letter queue; code says why. "+
			"Only the home has this series, and only while they cannot move.",
		[]string{"queue", "partition", "group", "code"}, nil)
	descCopies = prometheus.NewDesc("tierq_data_copies",
		"Full replicas that are in sync, including the leader. At 1, new messages are on one disk only. "+
			"Only the leader's host has this series.", []string{"queue", "partition"}, nil)
	descVoters = prometheus.NewDesc("tierq_full_voters",
		"Full replicas that vote, whether they run or not; 1 on a single server. "+
			"Only the leader's host has this series.", []string{"queue", "partition"}, nil)
	descCert = prometheus.NewDesc("tierq_certificate_expiry_seconds",
		"Time until the certificate or its CA expires, by use: peer or api. Negative after the expiry, and absent "+
			"without TLS.", []string{"use"}, nil)
	descClock   = prometheus.NewDesc("tierq_clock_offset_seconds", "How far the median of the reachable hosts' clocks is ahead of this host's.", nil, nil)
	descRefused = prometheus.NewDesc("tierq_clock_refused",
		"1 while this host distrusts its wall clock, and refuses calls with CLOCK_SKEW.", nil, nil)
	descDisputed = prometheus.NewDesc("tierq_clock_disputed",
		"1 while the clocks of the reachable hosts differ, and no majority decides.", nil, nil)
	descLow = prometheus.NewDesc("tierq_disk_low",
		"1 while this host's data disk is nearly full. Partitions with a full replica here then refuse "+
			"publishes.", nil, nil)
	descHeadroom = prometheus.NewDesc("tierq_disk_headroom_bytes",
		"How many more bytes this host can store before its data disk counts as filling up; negative from then on.",
		nil, nil)
	descInodes = prometheus.NewDesc("tierq_disk_free_inodes_ratio",
		"The share of the data disk's inodes that is free. Absent if the file system has no fixed number of inodes.",
		nil, nil)
	descPeer = prometheus.NewDesc("tierq_host_heard",
		"1 while this host hears from the host in the label, 0 while that host is silent.",
		[]string{"host", "role"}, nil)
	descReachable = prometheus.NewDesc("tierq_host_reachable",
		"1 while this host and the host in the label reach each other at the port, raft or peer. 0 while that "+
			"host is silent, or nothing arrives in one direction. A host that no other host reaches by raft "+
			"has no vote.", []string{"host", "role", "port"}, nil)
	descGrowing = prometheus.NewDesc("tierq_queue_growing_seconds",
		"Time since partitions began to be added to the queue, by current phase: shards, groups or last-look. Only "+
			"the catalog's leader has this series, and only while partitions are being added.",
		[]string{"queue", "phase"}, nil)
	descDead = prometheus.NewDesc("tierq_group_dead",
		"Dead letters that the group holds now. The number falls with a redrive, a purge, or a move to the "+
			"dead-letter queue.", []string{"queue", "partition", "group"}, nil)
)

var (
	descDeadTotal = prometheus.NewDesc("tierq_group_dead_total",
		"Messages that the group has ever dead-lettered. Every full replica has the same number.",
		[]string{"queue", "partition", "group"}, nil)
	descFill = prometheus.NewDesc("tierq_partition_fill_ratio",
		"How full the partition is, from 0 to 1, by its limit of bytes or of messages, whichever is closer. "+
			"Publishes are refused at 1. Always 0 with overflow drop-oldest.", []string{"queue", "partition"}, nil)
)

func bit(b bool) float64 {
	if b {
		return 1
	}
	return 0
}

// Describe implements prometheus.Collector.
func (c collector) Describe(ch chan<- *prometheus.Desc) {
	ch <- descInodes
	ch <- descHeadroom
	for _, d := range []*prometheus.Desc{descUptime, descReplicas, descCert, descClock, descRefused, descDisputed, descLow, descPeer, descQuorum, descCopies, descVoters, descTerm, descLast, descStored, descBytes, descLag, descFlight, descWaiting, descRetries, descDead, descExports, descParked, descGrowing} {
		ch <- d
	}
	ch <- descReachable
	ch <- descHostState
	ch <- descHostDelay
	ch <- descLinkState
	ch <- descDeadTotal
	ch <- descFill
	ch <- descAccount
	ch <- descThrottled
	ch <- descPrioritized
	ch <- descSkipped
	ch <- descUnmatched
	ch <- descUnmatchedKept
	ch <- descScheduleStuck
	ch <- descQuarantined
	ch <- descUndecided
	describeEnds(ch)
}

// Collect implements prometheus.Collector.
func (c collector) Collect(ch chan<- prometheus.Metric) {
	n := c.n
	gauge := func(d *prometheus.Desc, v float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}
	gauge(descUptime, n.member.Uptime().Seconds())
	for use, ends := range n.certEnds() {
		gauge(descCert, time.Until(ends).Seconds(), use)
	}
	clock := n.raft.Clock().Reading()
	gauge(descClock, clock.Offset.Seconds())
	gauge(descRefused, bit(clock.Refused))
	gauge(descDisputed, bit(clock.Disputed))
	disk := n.raft.DiskReading()
	gauge(descLow, bit(disk.Low))
	headroom, _ := n.raft.Headroom(n.id)
	gauge(descHeadroom, float64(headroom))
	if disk.TotalInodes > 0 {
		gauge(descInodes, float64(disk.FreeInodes)/float64(disk.TotalInodes))
	}
	for _, h := range n.member.View().Hosts() {
		if h.ID != n.id {
			gauge(descPeer, bit(n.Alive(h.ID)), itoa(h.ID), h.Role.String())
			for _, port := range []host.Port{host.RaftPort, host.PeerPort} {
				gauge(descReachable, bit(n.reaches(h.ID, port)), itoa(h.ID), h.Role.String(), string(port))
			}
		}
	}
	collectHealth(ch, n.Fleet())
	if n.member.LeadsCatalog() {
		for _, g := range n.growths.In(n.member.View(), "", "") {
			gauge(descGrowing, g.For.Seconds(), g.Queue, g.Phase)
		}
	}
}

func (c collector) collectPartitions(ch chan<- prometheus.Metric) {
	n := c.n
	gauge := func(d *prometheus.Desc, v float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}
	replicas := len(n.member.InService())
	v := n.member.View()
	for _, shard := range n.withSeries(v) {
		q, _ := v.QueueOfShard(shard)
		number := slices.Index(q.Shards, shard)
		if number < 0 || q.Tenant == catalog.StagingTenant {
			continue
		}
		name, p := fleet.QualifiedName(q), n.partitionStats(number, shard)
		n.collectStanding(ch, name, &p)
		if !p.Here && !p.Withheld {
			continue
		}
		part := itoa(uint64(p.Partition))
		gauge(descQuorum, float64(p.QuorumState), name, part)
		gauge(descTerm, float64(p.Term), name, part)
		if p.LeaderHost == n.id {
			gauge(descCopies, float64(p.DataCopies), name, part)
			placement := n.member.Placement(p.Shard)
			_, full := placement.Voters()
			gauge(descVoters, float64(full), name, part)
		}
		if p.Withheld {
			if _, runs := n.raft.Reader(p.Shard); runs {
				replicas++
			}
			continue
		}
		gauge(descLast, float64(p.Last), name, part)
		gauge(descStored, float64(p.Counters.Messages), name, part)
		gauge(descBytes, float64(p.Counters.Bytes), name, part)
		gauge(descFill, p.FillRatio, name, part)
		collectDispatch(ch, &p, name, part, p.LeaderHost == n.id)
		collectEnds(ch, &p, name, part)
		for _, g := range p.Groups {
			ch <- prometheus.MustNewConstMetric(descDeadTotal, prometheus.CounterValue, float64(g.Counters.DeadTotal),
				name, part, g.Name)
			gauge(descLag, float64(g.Counters.Unfinished), name, part, g.Name)
			gauge(descDead, float64(g.Counters.Dead), name, part, g.Name)
			gauge(descExports, float64(g.Exports), name, part, g.Name)
			if g.Parked != nil {
				gauge(descParked, float64(g.Parked.ForMs)/1000, name, part, g.Name, g.Parked.Code)
			}
			ch <- prometheus.MustNewConstMetric(descRetries, prometheus.CounterValue, float64(g.Counters.Retries),
				name, part, g.Name)
			collectAccount(ch, &g, name, part)
		}
	}
	gauge(descReplicas, float64(replicas))
}
