package fleet

import (
	"fmt"
	"slices"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/node/doctor"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// hostWithHealth is the part that the host messages of `tierq status` and `tierq host list` have in common.
type hostWithHealth interface {
	GetHealth() string
	GetHealthCause() string
}

// addHealth appends the columns HEALTH and CAUSE to a table with one row for each host. It adds nothing if the
// responding host is too old to report health.
func addHealth[H hostWithHealth](t *cli.Table, hosts []H) {
	if slices.ContainsFunc(hosts, func(h H) bool { return h.GetHealth() != "" }) {
		t.Columns = append(t.Columns, "HEALTH", "CAUSE")
		for i, h := range hosts {
			t.Rows[i] = append(t.Rows[i], h.GetHealth(), h.GetHealthCause())
		}
	}
}

// noteHealth prints a note on stderr for each unhealthy disk, Raft engine or network link, and names the hosts that
// have not joined yet. st may be nil.
func noteHealth(a *cli.App, st *tierqv1.FleetStatusResponse) {
	for _, f := range doctor.HealthFindings(st.GetHosts()) {
		a.Note(f.Detail)
	}
	for _, f := range doctor.CatalogFindings(st.GetHosts()) {
		a.Note(f.Subject + ": " + f.Detail)
	}
	if ids := st.GetUnjoinedHosts(); len(ids) > 0 {
		a.Note("not in the fleet yet, and without a vote: " + doctor.HostNames(ids))
	}
}

// notePorts prints a note on stderr for each host that is alive, but unreachable on one of its ports. st may be nil.
func notePorts(a *cli.App, st *tierqv1.FleetStatusResponse) {
	for _, f := range doctor.PortFindings(st.GetHosts()) {
		a.Note(f.Subject + ": " + f.Detail)
	}
}

// noteColdCatchUp prints a note on stderr for each host whose cold (idle) replicas are still catching up.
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
