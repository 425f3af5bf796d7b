package login

import "github.com/prometheus/client_golang/prometheus"

var (
	issuerUp = prometheus.NewDesc("tierq_issuer_up",
		"1 if this host's last attempt to read an issuer's keys has worked.", []string{"issuer", "audience"}, nil)
	issuerFetches = prometheus.NewDesc("tierq_issuer_fetches_total",
		"Attempts of this host to read an issuer's keys.", []string{"issuer", "audience"}, nil)
)

// Describe implements prometheus.Collector.
func (v *Verifier) Describe(out chan<- *prometheus.Desc) {
	out <- issuerUp
	out <- issuerFetches
}

// Collect implements prometheus.Collector.
func (v *Verifier) Collect(out chan<- prometheus.Metric) {
	for _, i := range v.issuers {
		up, fetches := 0.0, float64(i.ring.fetches.Load())
		if read, failure := i.ring.state(); failure == nil && !read.IsZero() {
			up = 1
		}
		out <- prometheus.MustNewConstMetric(issuerUp, prometheus.GaugeValue, up, i.Name, i.Audience)
		out <- prometheus.MustNewConstMetric(issuerFetches, prometheus.CounterValue, fetches, i.Name, i.Audience)
	}
}
