//go:build linux

package drill

import "github.com/tierq/tierq/test/internal/rig"

func adviseOnAMissingTrail(a *advising) {
	f := rig.LayFleet(a.t, 2, 1)
	for _, h := range f.Full() {
		h.Configure("trail: {tenant: ops, queue: trail}\n")
	}
	f.StartAll()
	a.start(f)
	refusal := a.fails("tierq trail --queue $Q")
	a.mends(refusal, "auditLogEnd: tenant create", "tenant ops")
	a.mends(refusal, "auditLogEnd: queue create", "ops/trail")
	a.do("tierq queue purge $Q --all")
	a.until("tierq trail --queue $Q", `PurgeQueue +shop +orders +done`)
}
