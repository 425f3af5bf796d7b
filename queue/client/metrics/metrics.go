// Package metrics has the Prometheus figures of a worker: of a jobs.Worker, or of any handler of Consume.
//
//	tierq_worker_handled_total          counter    queue, group, kind, outcome
//	tierq_worker_duration_seconds       histogram  queue, group, kind
//	tierq_worker_waited_seconds         histogram  queue, group, kind
//	tierq_worker_running                gauge      queue, group, kind
//	tierq_worker_refused_settles_total  counter    queue, group, code
//
// The package registers nothing: a [Worker] is a collector, which the program adds to the registry of its choice. No
// publisher can add a series, because the label kind takes only the values that the program has named.
package metrics

import (
	"context"
	"strings"
	"sync"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/client/internal/outcome"
	"github.com/tierq/tierq/queue/client/jobs"
)

// OtherKind is the label kind of a message whose kind was not given to New, or that has no kind.
const OtherKind = "other"

// Worker collects the figures of any number of consumers. It is safe for concurrent use.
type Worker struct {
	kinds            map[string]string // label values, by kind
	handled, refused *prometheus.CounterVec
	duration, waited *prometheus.HistogramVec
	running          *prometheus.GaugeVec
	series           sync.Map // *series by labels
}

// New returns figures that tell the given kinds apart, such as those of jobs.Worker.Kinds.
func New(kinds ...string) *Worker {
	w := &Worker{
		kinds: map[string]string{},
		handled: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "tierq_worker_handled_total",
			Help: "Handlers that have ended, by outcome: ack, nack (also a panic or a time limit), reject, release, " +
				"or interrupted (by a stop or a lost lease).",
		}, []string{"queue", "group", "kind", "outcome"}),
		refused: prometheus.NewCounterVec(prometheus.CounterOpts{
			Name: "tierq_worker_refused_settles_total",
			Help: "Settles that a host refused or did not answer, by code. Such a message may be redelivered.",
		}, []string{"queue", "group", "code"}),
		duration: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name: "tierq_worker_duration_seconds", Help: "How long handlers ran.",
			Buckets: []float64{.001, .005, .025, .1, .25, 1, 2.5, 10, 30, 60, 300, 1800},
		}, []string{"queue", "group", "kind"}),
		waited: prometheus.NewHistogramVec(prometheus.HistogramOpts{
			Name:    "tierq_worker_waited_seconds",
			Help:    "Time from a publish to its first attempt, including the message's own delay.",
			Buckets: []float64{.005, .025, .1, .25, 1, 5, 15, 60, 300, 900, 3600, 21600, 86400},
		}, []string{"queue", "group", "kind"}),
		running: prometheus.NewGaugeVec(prometheus.GaugeOpts{
			Name: "tierq_worker_running", Help: "Handlers that the worker waits for now.",
		}, []string{"queue", "group", "kind"}),
	}
	for _, kind := range kinds {
		w.kinds[kind] = strings.ToValidUTF8(kind, "?")
	}
	return w
}

// Wrap returns a handler that measures next. It fits jobs.Worker.Middleware.
func (w *Worker) Wrap(next client.Handler) client.Handler {
	return func(ctx context.Context, d *client.Delivery) error {
		kind, known := w.kinds[d.Header(jobs.KindHeader)]
		if !known {
			kind = OtherKind
		}
		s, began := w.seriesOf(labels{d.Queue, d.Group, kind}), time.Now()
		if d.Attempt <= 1 && d.Round == 0 { // The time before a retry or a redrive says nothing of the backlog.
			s.waited.Observe(max(began.Sub(d.Published), 0).Seconds())
		}
		s.running.Inc()
		end := outcome.Nack // of a panic
		defer func() {
			s.running.Dec()
			s.duration.Observe(time.Since(began).Seconds())
			s.handled[end].Inc()
		}()
		err := next(ctx, d)
		end = outcome.Of(ctx, err)
		return err
	}
}

type labels struct{ queue, group, kind string }

// series are the figures of one kind in one group.
type series struct {
	handled          map[outcome.Outcome]prometheus.Counter
	duration, waited prometheus.Observer
	running          prometheus.Gauge
}

// seriesOf begins the counters of all outcomes at 0 together. Prometheus sees no increase in a counter that begins at
// 1, so an alert would miss the first failure.
func (w *Worker) seriesOf(l labels) *series {
	if s, ok := w.series.Load(l); ok {
		return s.(*series)
	}
	s := &series{
		handled:  map[outcome.Outcome]prometheus.Counter{},
		duration: w.duration.WithLabelValues(l.queue, l.group, l.kind),
		waited:   w.waited.WithLabelValues(l.queue, l.group, l.kind),
		running:  w.running.WithLabelValues(l.queue, l.group, l.kind),
	}
	for _, o := range outcome.All {
		s.handled[o] = w.handled.WithLabelValues(l.queue, l.group, l.kind, string(o))
	}
	w.series.Store(l, s)
	return s
}

// OnSettled counts refused settles. It fits client.ConsumeOptions.OnSettled.
func (w *Worker) OnSettled(d *client.Delivery, s client.Settled) {
	if s.Err != nil {
		w.refused.WithLabelValues(d.Queue, d.Group, s.Err.Code.String()).Inc()
	}
}

func (w *Worker) collectors() []prometheus.Collector {
	return []prometheus.Collector{w.handled, w.refused, w.duration, w.waited, w.running}
}

// Describe is part of prometheus.Collector.
func (w *Worker) Describe(out chan<- *prometheus.Desc) {
	for _, c := range w.collectors() {
		c.Describe(out)
	}
}

// Collect is part of prometheus.Collector.
func (w *Worker) Collect(out chan<- prometheus.Metric) {
	for _, c := range w.collectors() {
		c.Collect(out)
	}
}
