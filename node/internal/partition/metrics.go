package partition

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// Metrics are the series that all partitions of a host share. Safe for concurrent use.
type Metrics struct {
	published     prometheus.Counter
	publishedB    prometheus.Counter
	duplicates    prometheus.Counter
	delivered     prometheus.Counter
	settled       *prometheus.CounterVec
	batchMessages prometheus.Histogram
	commitSeconds prometheus.Histogram
	homesReplaced prometheus.Counter
	chores        prometheus.Counter
	exported      prometheus.Counter
	exportGivenUp prometheus.Counter
	holds         *prometheus.CounterVec
	evicted       prometheus.Counter
	firings       *prometheus.CounterVec

	refused             *prometheus.CounterVec
	parked, choreErrors prometheus.Counter
}

// The results of a firing.
const (
	firingStored  = "stored"
	firingSkipped = "skipped"
	firingRefused = "refused"
)

// NewMetrics registers the series. The others belong to the host: refusals by code, and the background errors of
// outboxes and of housekeepers.
func NewMetrics(
	reg prometheus.Registerer, refused *prometheus.CounterVec, parked, choreErrors prometheus.Counter,
) *Metrics {
	m := &Metrics{
		refused: refused, parked: parked, choreErrors: choreErrors,
		published: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "tierq_messages_published_total",
			Help: "Messages that this host has stored as a leader, without duplicates.",
		}),
		publishedB: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "tierq_bytes_published_total",
			Help: "Bytes of the bodies, keys and headers that this host has stored as a leader.",
		}),
		duplicates: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "tierq_publish_duplicates_total",
			Help: "Published messages that were not stored again, because their seq or dedup id was known.",
		}),
		delivered: prometheus.NewCounter(prometheus.CounterOpts{Name: "tierq_messages_delivered_total", Help: "Messages delivered by homes on this host, redeliveries included."}),
		settled: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "tierq_messages_settled_total",
			Help: "Receipts that homes on this host have settled, by kind: ack, nack, release, reject, extend, or " +
				"unseen (pushed to a stream that broke before a handler had the message).",
		}, []string{"kind"}),
		batchMessages: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name:    "tierq_batch_messages",
			Help:    "Messages in each batch of publishes that this host has proposed as a leader.",
			Buckets: prometheus.ExponentialBuckets(1, 2, 14),
		}),
		commitSeconds: prometheus.NewHistogram(prometheus.HistogramOpts{
			Name:    "tierq_commit_seconds",
			Help:    "Time that this host, as a leader, took to replicate and apply a batch of publishes.",
			Buckets: prometheus.ExponentialBuckets(0.00025, 2, 16),
		}),
		homesReplaced: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "tierq_homes_replaced_total",
			Help: "Times that this host, as a leader, proposed a new home for a group whose home was silent.",
		}),
		chores: prometheus.NewCounter(prometheus.CounterOpts{
			Name: "tierq_housekeeping_proposals_total",
			Help: "Clean-up commands that this host has proposed, such as the removal of finished or expired " +
				"messages.",
		}),
	}
	m.exported = prometheus.NewCounter(prometheus.CounterOpts{Name: "tierq_outbox_exported_total",
		Help: "Dead letters that homes on this host have moved to their dead-letter queues."})
	m.exportGivenUp = prometheus.NewCounter(prometheus.CounterOpts{
		Name: "tierq_outbox_given_up_total",
		Help: "Dead letters that homes on this host have given up moving to a dead-letter queue. They stay in their " +
			"group.",
	})
	m.holds = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "tierq_holds_total",
		Help: "Releases at homes on this host that have put a key or a group on hold, by hold: key or group.",
	}, []string{"hold"})
	m.holds.WithLabelValues(api.HoldKey)
	m.holds.WithLabelValues(api.HoldGroup)
	m.evicted = prometheus.NewCounter(prometheus.CounterOpts{
		Name: "tierq_key_buckets_evicted_total",
		Help: "Keys whose rate-limit state or hold was evicted early on this host, because a group had 131,072 such " +
			"keys in one partition that were not stored yet. Such a key may exceed its rate.",
	})
	m.firings = prometheus.NewCounterVec(prometheus.CounterOpts{
		Name: "tierq_schedule_firings_total",
		Help: "Scheduled runs that this host has proposed as a leader, by result: stored, skipped (the last message " +
			"was pending), or refused. A refused run is retried each second.",
	}, []string{"result"})
	for _, result := range []string{firingStored, firingSkipped, firingRefused} {
		m.firings.WithLabelValues(result)
	}
	reg.MustRegister(m.holds, m.evicted, m.firings)
	reg.MustRegister(m.exported, m.exportGivenUp, m.published, m.publishedB, m.duplicates, m.delivered, m.settled,
		m.batchMessages, m.commitSeconds, m.homesReplaced, m.chores)
	return m
}

func (m *Metrics) countPublish(p *queue.Publish, res queue.PublishResult) {
	stored, bytes, dup := 0, 0, 0
	for i, r := range res.Messages {
		switch {
		case r.Code == code.Skipped: // by a schedule
		case r.Code != code.OK:
			m.refused.WithLabelValues(r.Code.String()).Inc()
		case r.Duplicate:
			dup++
		default:
			stored++
			bytes += messageSize(&p.Messages[i]) - messageOverhead
		}
	}
	m.published.Add(float64(stored))
	m.publishedB.Add(float64(bytes))
	m.duplicates.Add(float64(dup))
}

// countExports counts what an outbox has done.
func (m *Metrics) countExports(exported, givenUp int) {
	m.exported.Add(float64(exported))
	m.exportGivenUp.Add(float64(givenUp))
}
