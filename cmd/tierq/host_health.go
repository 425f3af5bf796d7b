package main

import (
	"slices"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/node/doctor"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// judgedHost is a host of `status` or of `host list`.
type judgedHost interface {
	GetHealth() string
	GetHealthCause() string
}

// addHealth adds two columns, unless the host that answers has an older version.
func addHealth[H judgedHost](t *cli.Table, hosts []H) {
	if slices.ContainsFunc(hosts, func(h H) bool { return h.GetHealth() != "" }) {
		t.Columns = append(t.Columns, "HEALTH", "CAUSE")
		for i, h := range hosts {
			t.Rows[i] = append(t.Rows[i], h.GetHealth(), h.GetHealthCause())
		}
	}
}

// noteHealth says on stderr which disks, engines and links are in trouble. st may be nil.
func noteHealth(a *cli.App, st *tierqv1.FleetStatusResponse) {
	for _, f := range doctor.HealthFindings(st.GetHosts()) {
		a.Note(f.Detail)
	}
	if ids := st.GetUnjoinedHosts(); len(ids) > 0 {
		a.Note("not in the fleet yet, and without a vote: " + doctor.HostNames(ids))
	}
}
