package node

import (
	"github.com/prometheus/client_golang/prometheus"

	"github.com/tierq/tierq/node/internal/coalesce"
)

// newBeat returns a host's beat, and registers its series.
func newBeat(reg prometheus.Registerer) *coalesce.Beat {
	b := coalesce.New(coalesce.SystemTimes)
	reg.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "tierq_batch_beat_seconds",
		Help: "The maximum time that this host delays small publishes to batch them. Above 0, the host is short of " +
			"CPU while many producers publish.",
	}, func() float64 { return b.Period().Seconds() }))
	return b
}
