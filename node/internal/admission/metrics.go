package admission

import "github.com/prometheus/client_golang/prometheus"

type descs struct{ used, fullest, share, refused, cut *prometheus.Desc }

func newDescs(peer bool) descs {
	listener := "api"
	if peer {
		listener = "peer"
	}
	return descs{
		used: prometheus.NewDesc("tierq_request_bytes",
			"Request memory that all tenants hold in the pool: large, publishes, calls or answers.",
			[]string{"pool"}, prometheus.Labels{"listener": listener}),
		fullest: prometheus.NewDesc("tierq_request_tenant_bytes",
			"Request memory that the tenant with the highest use holds in the pool.",
			[]string{"pool"}, prometheus.Labels{"listener": listener}),
		share: prometheus.NewDesc("tierq_request_share_bytes",
			"Request memory that one tenant may hold in the pool.",
			[]string{"pool"}, prometheus.Labels{"listener": listener}),
		refused: prometheus.NewDesc("tierq_request_refusals_total",
			"Requests refused with BACKPRESSURE for lack of request memory.",
			[]string{"pool"}, prometheus.Labels{"listener": listener}),
		cut: prometheus.NewDesc("tierq_request_stalls_total",
			"Calls ended because the client was too slow, by side: body (sending) or answer (reading).",
			[]string{"side"}, prometheus.Labels{"listener": listener}),
	}
}

// Describe implements prometheus.Collector.
func (g *Gate) Describe(out chan<- *prometheus.Desc) { prometheus.DescribeByCollect(g, out) }

// Collect implements prometheus.Collector.
func (g *Gate) Collect(out chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, label string, v int) {
		out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, float64(v), label)
	}
	counter := func(d *prometheus.Desc, label string, v uint64) {
		out <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, float64(v), label)
	}
	for _, p := range []*pool{&g.large, &g.publishes, &g.calls, &g.answers} {
		used, fullest := 0, 0
		for _, bytes := range p.Usage() {
			used, fullest = used+bytes, max(fullest, bytes)
		}
		gauge(g.descs.used, p.name, used)
		gauge(g.descs.fullest, p.name, fullest)
		gauge(g.descs.share, p.name, p.Share())
		counter(g.descs.refused, p.name, p.refused.Load())
	}
	counter(g.descs.cut, "body", g.slowBodies.Load())
	counter(g.descs.cut, "answer", g.unreadAnswers.Load())
}
