package node

import (
	"github.com/prometheus/client_golang/prometheus"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/swarm"
)

// auditNews turns the ends of rounds and scrubs into counters and events.
type auditNews struct {
	n              *Node
	rounds, scrubs *prometheus.CounterVec
}

func newAuditNews(n *Node) auditNews {
	a := auditNews{n: n}
	a.rounds = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "tierq_check_rounds_total",
		Help: "Comparisons of replicas that this host has run, by verdict: equal, not_compared, divergent, " +
			"divergent_undecided or flawed.",
	}, []string{"verdict"})
	for _, v := range []swarm.Verdict{swarm.VerdictEqual, swarm.VerdictNotCompared, swarm.VerdictDivergent,
		swarm.VerdictUndecided, swarm.VerdictFlawed} {
		a.rounds.WithLabelValues(string(v))
	}
	a.scrubs = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "tierq_check_scrubs_total",
		Help: "Scrubs of this host's replicas, by result: sound, damaged or failed.",
	}, []string{"result"})
	for _, result := range []string{"sound", "damaged", "failed"} {
		a.scrubs.WithLabelValues(result)
	}
	return a
}

func (a auditNews) round(r swarm.Report, afterAlarm bool) {
	a.rounds.WithLabelValues(string(r.Verdict)).Inc()
	fields := []zap.Field{zap.Uint64("shard", r.Shard), zap.Uint64("index", r.Index),
		zap.String("verdict", string(r.Verdict))}
	for _, row := range r.Replicas {
		if row.Reason != "" {
			fields = append(fields, zap.String("host_"+itoa(row.Host), string(row.Outcome)+": "+row.Reason))
		}
	}
	switch log := a.n.log.With(fields...); {
	case r.Verdict == swarm.VerdictDivergent || r.Verdict == swarm.VerdictUndecided:
		log.Error("replicas differ: `tierq doctor` says what to do", event.Is("replicas-differ"))
	case r.Verdict == swarm.VerdictFlawed:
		log.Error("every compared replica has a bad record, so none is rebuilt", event.Is("replicas-flawed"))
	case r.Verdict == swarm.VerdictNotCompared && r.Round == 0: // A host that is down would cause a line a second.
		log.Debug("not all cold replicas were compared")
	case r.Verdict == swarm.VerdictNotCompared:
		log.Info("not all replicas were compared")
	case afterAlarm:
		log.Info("replicas are equal again", event.Is("replicas-agree"))
	default:
		log.Debug("replicas are equal")
	}
}

func (a auditNews) scrub(shard uint64, err error) {
	switch {
	case err == nil:
		a.scrubs.WithLabelValues("sound").Inc()
	case queueSchema.IsDamage(err): // the host writes the event
		a.scrubs.WithLabelValues("damaged").Inc()
	default:
		a.scrubs.WithLabelValues("failed").Inc()
		a.n.log.Warn("a scrub failed, and is repeated later", zap.Uint64("shard", shard), zap.Error(err))
	}
}

var (
	descCheckRead = prometheus.NewDesc("tierq_check_read_bytes_total",
		"Bytes that this host has read for comparisons and scrubs.", nil, nil)
	descCheckSnapshots = prometheus.NewDesc("tierq_check_snapshots",
		"Snapshots that this host holds for comparisons.", nil, nil)
	descCheckOverdue = prometheus.NewDesc("tierq_check_overdue_replicas",
		"Replicas on this host that have waited three intervals for a comparison.", nil, nil)
	descCheckFlawed = prometheus.NewDesc("tierq_check_flawed_replicas",
		"Replicas on this host that serve with a bad record, because no other replica is better.", nil, nil)
)

// auditCollector reads the auditor's numbers at each scrape.
type auditCollector struct{ audit *swarm.Auditor }

// Describe implements prometheus.Collector.
func (c auditCollector) Describe(ch chan<- *prometheus.Desc) { prometheus.DescribeByCollect(c, ch) }

// Collect implements prometheus.Collector.
func (c auditCollector) Collect(ch chan<- prometheus.Metric) {
	s := c.audit.Stats()
	ch <- prometheus.MustNewConstMetric(descCheckRead, prometheus.CounterValue, float64(s.ReadBytes))
	ch <- prometheus.MustNewConstMetric(descCheckSnapshots, prometheus.GaugeValue, float64(s.Snapshots))
	ch <- prometheus.MustNewConstMetric(descCheckOverdue, prometheus.GaugeValue, float64(s.Overdue))
	ch <- prometheus.MustNewConstMetric(descCheckFlawed, prometheus.GaugeValue, float64(s.Flawed))
}
