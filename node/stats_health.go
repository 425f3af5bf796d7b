package node

import (
	"cmp"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/node/api"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

var (
	descHostState = prometheus.NewDesc("tierq_host_state",
		"1 for the state of the host in the label, and 0 for its other states: healthy, slow, stalled, cut-off or "+
			"gone. The cause is disk, engine, links or none. Every host has the series of all hosts.",
		[]string{"host", "role", "state", "cause"}, nil)
	descHostDelay = prometheus.NewDesc("tierq_host_delay_seconds",
		"How long the host in the label has been stalled, or how long a write or a round trip takes while it is "+
			"slow. Otherwise 0.", []string{"host", "role"}, nil)
	descLinkState = prometheus.NewDesc("tierq_link_state",
		"1 while the Raft link between two running hosts is in the state cut or slow. host is the lower id. Every "+
			"host has the series of all such links, and a sound link has none.",
		[]string{"host", "other", "state"}, nil)
)

// hostStates are the states that a host can have, with their causes.
var hostStates = []struct{ state, cause string }{
	{tierqv1.HealthHealthy, ""},
	{tierqv1.HealthSlow, tierqv1.CauseDisk}, {tierqv1.HealthSlow, tierqv1.CauseLinks},
	{tierqv1.HealthStalled, tierqv1.CauseDisk}, {tierqv1.HealthStalled, tierqv1.CauseEngine},
	{tierqv1.HealthCutOff, tierqv1.CauseLinks},
	{tierqv1.HealthGone, ""},
}

// reaches says whether a host is alive, and no cut lies between its port and this host's. Neither a stall nor a relay
// changes that, so the alerts on cut links fire for cut links alone.
func (n *Node) reaches(other uint64, port host.Port) bool {
	return n.Alive(other) && !n.raft.PortCut(n.id, other, port)
}

// collectHealth sends the series of the fleet's hosts and links.
func collectHealth(ch chan<- prometheus.Metric, f api.Fleet) {
	gauge := func(d *prometheus.Desc, v float64, labels ...string) {
		ch <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}
	for _, h := range f.Hosts {
		for _, s := range hostStates {
			is := h.Health.State == s.state && h.Health.Cause == s.cause
			gauge(descHostState, bit(is), itoa(h.ID), h.Role, s.state, cmp.Or(s.cause, "none"))
		}
		gauge(descHostDelay, h.Health.Delay.Seconds(), itoa(h.ID), h.Role)
	}
	sent := map[[2]uint64]bool{} // A link may be cut in both directions.
	for _, l := range f.CutLinks {
		if pair := [2]uint64{min(l.From, l.To), max(l.From, l.To)}; l.Raft && !sent[pair] {
			sent[pair] = true
			gauge(descLinkState, 1, itoa(pair[0]), itoa(pair[1]), "cut")
		}
	}
	for _, l := range f.SlowLinks {
		gauge(descLinkState, 1, itoa(l.A), itoa(l.B), "slow")
	}
}
