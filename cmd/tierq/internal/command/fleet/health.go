package fleet

import (
	"fmt"
	"slices"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/node/doctor"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// hostWithHealth is a host of `status` or of `host list`.
type hostWithHealth interface {
	GetHealth() string
	GetHealthCause() string
}

// addHealth adds two columns, unless the host that answers has an older version.
func addHealth[H hostWithHealth](t *cli.Table, hosts []H) {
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

// notePorts says on stderr which hosts are alive, and yet cannot be reached at a port. st may be nil.
func notePorts(a *cli.App, st *tierqv1.FleetStatusResponse) {
	for _, f := range doctor.PortFindings(st.GetHosts()) {
		a.Note(f.Subject + ": " + f.Detail)
	}
}

// noteColdCatchUp says on stderr which hosts still bring their cold replicas up to date.
func noteColdCatchUp(a *cli.App, st *tierqv1.FleetStatusResponse) {
	for _, h := range st.GetHosts() {
		if h.ColdComparing {
			a.Note(fmt.Sprintf("host %d is comparing its cold replicas, and so far %d wait to catch "+
				"up", h.Id, h.ColdBehind))
		} else if h.ColdBehind > 0 {
			a.Note(fmt.Sprintf("host %d has %d cold replicas that wait to catch up", h.Id, h.ColdBehind))
		}
	}
}
