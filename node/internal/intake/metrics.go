package intake

import "github.com/prometheus/client_golang/prometheus"

type descs struct{ used, fullest, share, refused, cut *prometheus.Desc }

func newDescs(peer bool) descs {
	listener := prometheus.Labels{"listener": "api"}
	if peer {
		listener["listener"] = "peer"
	}
	desc := func(name, label, help string) *prometheus.Desc {
		return prometheus.NewDesc(name, help, []string{label}, listener)
	}
	return descs{
		used:    desc("tierq_request_bytes", "pool", "Bytes of the request budget in use."),
		fullest: desc("tierq_request_tenant_bytes", "pool", "Bytes in use by the tenant that holds most."),
		share:   desc("tierq_request_share_bytes", "pool", "Bytes that one tenant may hold: a quarter of the pool."),
		refused: desc("tierq_request_refusals_total", "pool", "Requests refused for the request budget."),
		cut:     desc("tierq_request_stalls_total", "side", "Calls ended for a slow body or an unread answer."),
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
