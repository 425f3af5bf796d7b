package node

import (
	"net/http"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/tierq/tierq/node/internal/upgrade"
)

// newUpgrades puts the taker of publish connections before next, and registers its series.
func newUpgrades(next http.Handler, reg prometheus.Registerer) *upgrade.Front {
	front := upgrade.NewFront(next, roomForUpgrade)
	reg.MustRegister(prometheus.NewGaugeFunc(prometheus.GaugeOpts{
		Name: "tierq_api_connections_upgraded",
		Help: "Connections of clients to this host that carry one publish stream, without HTTP/2.",
	}, func() float64 { return float64(front.Open()) }))
	return front
}

// roomForUpgrade keeps half of the clients' connections for calls that need one. A publish stream can share.
func roomForUpgrade() bool {
	u := processFiles.Usage()
	return u.Clients <= u.MaxClients/2
}
