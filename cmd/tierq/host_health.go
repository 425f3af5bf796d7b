package main

import (
	"slices"

	"github.com/tierq/tierq/node/doctor"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// judgedHost is a host of `status` or of `host list`.
type judgedHost interface {
	GetHealth() string
	GetHealthCause() string
}

// addHealth adds two columns, unless the host that answers has an older version.
func addHealth[H judgedHost](t *table, hosts []H) {
	if slices.ContainsFunc(hosts, func(h H) bool { return h.GetHealth() != "" }) {
		t.columns = append(t.columns, "HEALTH", "CAUSE")
		for i, h := range hosts {
			t.rows[i] = append(t.rows[i], h.GetHealth(), h.GetHealthCause())
		}
	}
}

// noteHealth says on stderr which disks, engines and links are in trouble. st may be nil.
func (a *app) noteHealth(st *tierqv1.FleetStatusResponse) {
	for _, f := range doctor.HealthFindings(st.GetHosts()) {
		a.complain(f.Detail)
	}
	if ids := st.GetUnjoinedHosts(); len(ids) > 0 {
		a.complain("not in the fleet yet, and without a vote: " + doctor.HostNames(ids))
	}
}

// isStalled says whether the host that answers is stalled.
func isStalled(st *tierqv1.FleetStatusResponse) bool {
	return slices.ContainsFunc(st.Hosts, func(h *tierqv1.Host) bool { return h.Id == st.Host && h.Stalled() })
}
