package node

import (
	"cmp"
	"context"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"
	"golang.org/x/time/rate"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/partition"
	"github.com/tierq/tierq/queue/store"
)

// The kinds of work that a host does for a queue with no caller to tell of an error.
const (
	workGiveBack     = "give_back"
	workDefaultGroup = "default_group"
	workGrowth       = "growth"
	workMoveTask     = "move_task"
	workDeadLetters  = "dead_letters"
	workHousekeeping = "housekeeping"
)

// metrics are a host's own series, all named tierq_*. Safe for concurrent use.
type metrics struct {
	refused    *prometheus.CounterVec
	failures   *prometheus.CounterVec // of background work
	forwarded  prometheus.Counter
	partitions *partition.Metrics
}

func newMetrics(reg prometheus.Registerer) *metrics {
	m := &metrics{}
	m.refused = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "tierq_refusals_total",
		Help: "Calls that were refused or failed, and single refused messages of publishes, by error code.",
	}, []string{"code"})
	m.forwarded = prometheus.NewCounter(prometheus.CounterOpts{
		Name: "tierq_calls_forwarded_total", Help: "Calls forwarded to another host of the fleet.",
	})
	m.failures = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "tierq_background_errors_total",
		Help: "Errors of background work, which no caller sees, by work: give_back, default_group, growth, " +
			"move_task, dead_letters or housekeeping. A failed give_back costs messages an attempt; other work is " +
			"tried again. The log has the cause. A failed proposal of housekeeping, which a leader change can cause, " +
			"is logged only at debug level.",
	}, []string{"work"})
	for _, work := range []string{
		workGiveBack, workDefaultGroup, workGrowth, workMoveTask, workDeadLetters, workHousekeeping,
	} {
		m.failures.WithLabelValues(work)
	}
	reg.MustRegister(m.refused, m.forwarded, m.failures)
	m.partitions = partition.NewMetrics(reg, m.refused,
		m.failures.WithLabelValues(workDeadLetters), m.failures.WithLabelValues(workHousekeeping))
	return m
}

// reporter returns a function that counts each error of one kind of work, and logs at most one a second.
func (m *metrics) reporter(log *zap.Logger, work, text string) func(ctx context.Context, queue string, err error) {
	often := &rate.Sometimes{Interval: time.Second}
	return func(ctx context.Context, queue string, err error) {
		m.failures.WithLabelValues(work).Inc()
		often.Do(func() {
			log.Warn(text, zap.String("tenant", cmp.Or(api.TenantOf(ctx), catalog.DefaultTenant)),
				zap.String("queue", queue), zap.Error(err))
		})
	}
}

// buildInfo is the series that says which program a host runs.
func buildInfo(version string) prometheus.Collector {
	g := prometheus.NewGauge(prometheus.GaugeOpts{
		Name:        "tierq_build_info",
		Help:        "Always 1. The label is the version that this host runs.",
		ConstLabels: prometheus.Labels{"version": version},
	})
	g.Set(1)
	return g
}

var (
	descEnded = prometheus.NewDesc("tierq_hosts_ended_total",
		"Times that this host saw another host's process end: its connections broke and its ports were "+
			"closed.", nil, nil)
	descHastened = prometheus.NewDesc("tierq_elections_hastened_total", "Elections that this host began at once because the leader's host had ended.", nil, nil)
)

// collectEnded counts the hosts that have ended when it is asked.
func (n *Node) collectEnded(ch chan<- prometheus.Metric) {
	hosts, elections := n.raft.Ended()
	ch <- prometheus.MustNewConstMetric(descEnded, prometheus.CounterValue, float64(hosts))
	ch <- prometheus.MustNewConstMetric(descHastened, prometheus.CounterValue, float64(elections))
}

var descSleeping = prometheus.NewDesc("tierq_replicas_sleeping",
	"Replicas on this host whose partition is idle and has stopped its heartbeats.", nil, nil)

// collectSleeping counts the sleeping replicas when it is asked.
func (n *Node) collectSleeping(ch chan<- prometheus.Metric) {
	ch <- prometheus.MustNewConstMetric(descSleeping, prometheus.GaugeValue, float64(n.raft.Sleeping()))
}

var descMoves = prometheus.NewDesc("tierq_replica_moves",
	"Replicas in the fleet that must be replaced, by state: moving (under way), planned (waiting), or "+
		"blocked (no host can take the replica, or its partition has no quorum).", []string{"state"}, nil)

var descDamaged = prometheus.NewDesc("tierq_replicas_damaged",
	"Replicas with damaged data on this host's disk. Such a replica stops or gives up leading, and is "+
		"healed or rebuilt.", nil, nil)

// collectMoves counts the replicas that leave their hosts when it is asked.
func (n *Node) collectMoves(ch chan<- prometheus.Metric) {
	v := n.member.View()
	count := map[string]int{"moving": len(v.Moves()), "planned": 0, "blocked": 0}
	for _, m := range v.Moves() {
		if n.raft.MoveBlocked(v, m) != "" {
			count["moving"]--
			count["blocked"]++
		}
	}
	for _, m := range n.raft.Planned() {
		if m.Possible() {
			count["planned"]++
		} else {
			count["blocked"]++
		}
	}
	if n.raft.Cold().On() { // The plan has only some of the cold shards, and the others count as those do.
		rest := -count["moving"] - count["planned"] - count["blocked"]
		for need := range catalog.Needs {
			rest += v.CountNeeding(need)
		}
		if count["blocked"] > count["planned"] {
			count["blocked"] += max(rest, 0)
		} else {
			count["planned"] += max(rest, 0)
		}
	}
	ch <- prometheus.MustNewConstMetric(descDamaged, prometheus.GaugeValue, float64(len(n.raft.Damaged())))
	for state, replicas := range count {
		ch <- prometheus.MustNewConstMetric(descMoves, prometheus.GaugeValue, float64(replicas), state)
	}
}

var (
	descStalled = prometheus.NewDesc("tierq_store_stalled",
		"1 while the store holds all writes back, which stalls every replica on this host.", nil, nil)
	descStalledTotal = prometheus.NewDesc("tierq_store_stalled_seconds_total",
		"Time for which the store has held writes back, including the current stall.", nil, nil)
	descFlushing = prometheus.NewDesc("tierq_store_flushing_seconds",
		"Age of the store's running flush from memory to disk; 0 if no flush runs.", nil, nil)
	descSublevels = prometheus.NewDesc("tierq_store_l0_sublevels",
		"Layers of flushed files that wait for compaction in level 0 of the store. Writes stall at 64.",
		nil, nil)
	descDebt = prometheus.NewDesc("tierq_store_compaction_debt_bytes",
		"Bytes that the store estimates it has yet to compact.", nil, nil)
	descStoreDisk = prometheus.NewDesc("tierq_store_disk_bytes",
		"Size of the store's files, with the removed messages that they still hold.", nil, nil)
	descStoreLive = prometheus.NewDesc("tierq_store_live_bytes",
		"Bytes of the messages and records that this host's running replicas store, before compression.", nil, nil)
)

// storeCollector exposes the health of a full host's store.
func storeCollector(read func() (store.Health, bool)) prometheus.CollectorFunc {
	return func(ch chan<- prometheus.Metric) {
		h, ok := read()
		if !ok {
			return
		}
		ch <- prometheus.MustNewConstMetric(descStalled, prometheus.GaugeValue, bit(h.Stalled))
		ch <- prometheus.MustNewConstMetric(descStalledTotal, prometheus.CounterValue, h.StalledTotal.Seconds())
		ch <- prometheus.MustNewConstMetric(descFlushing, prometheus.GaugeValue, h.Flushing.Seconds())
		ch <- prometheus.MustNewConstMetric(descSublevels, prometheus.GaugeValue, float64(h.L0Sublevels))
		ch <- prometheus.MustNewConstMetric(descDebt, prometheus.GaugeValue, float64(h.CompactionDebtBytes))
		ch <- prometheus.MustNewConstMetric(descStoreDisk, prometheus.GaugeValue, float64(h.DiskBytes))
	}
}

// liveBytesCollector is apart from storeCollector, because it reads each replica and so waits while the store stalls.
func liveBytesCollector(role Role, liveBytes func() uint64) prometheus.CollectorFunc {
	return func(ch chan<- prometheus.Metric) {
		if role == RoleFull {
			ch <- prometheus.MustNewConstMetric(descStoreLive, prometheus.GaugeValue, float64(liveBytes()))
		}
	}
}
