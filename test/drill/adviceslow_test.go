//go:build linux

package drill

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/advised"
	"github.com/tierq/tierq/test/internal/rig"
)

// slowSituations share a sound fleet too, but wait for seconds.
var slowSituations = []situation{
	{name: "console", run: adviseInTheConsole},
	{name: "quotas of calls", run: adviseOnQuotasOfCalls},
	{name: "backups", run: adviseOnBackups},
	{name: "many leases", run: adviseOnManyLeases},
	{name: "commands cut short", run: adviseCommandsCutShort},
	{name: "disturbed restores", run: adviseOnDisturbedRestores},
	{name: "rare findings of hosts", run: adviseOnRareFindingsOfHosts, staged: true},
}

func adviseInTheConsole(a *advising) {
	a.do("tierq queue create $Q --partitions 2; tierq send $Q 0123456789 --partition 0")
	a.quotas("--max-partitions 3")
	a.mends(a.console("at or near a quota"), "quotaScarce: tenant configure", "tenant $T max_partitions")
	a.cured("tenant-quotas")
	a.quotas("--max-bytes 10")
	a.mends(a.console("used up its storage"), "tenantFull: tenant configure", "tenant $T max_bytes")
	a.cured("tenant-bytes")

	for _, verb := range []string{"create", "delete"} { // Each group is named after its remedy.
		half := &tierqv1.CreateGroupRequest{Queue: "orders", Name: verb, Partition: new(uint32(1))}
		_, err := a.own().CreateGroup(a.ctx(), half)
		require.NoError(a.t, err)
		a.mends(a.console("/"+verb+" is missing"), "groupIncomplete: group "+verb, "$Q group "+verb)
		a.cured("everywhere")
	}
	a.take(a.own(), "orders", "create", 1)
}

func adviseOnQuotasOfCalls(a *advising) {
	const raise = ": tenant configure"
	a.do("tierq queue create $Q; seq 4 | tierq send $Q --lines")
	a.do("tierq group create $Q one --home 1; tierq group create $Q two --home 2")
	for _, group := range []string{"one", "two"} {
		a.take(a.own(), "orders", group, 2)
	}
	a.quotas("--max-leases 3")
	move := asTenant("tierq group move $Q one 2")
	a.mends(a.until(move+"; tierq group move $Q one 1", "LIMIT_REACHED"), "AdmitMove"+raise, "tenant $T max_leases")
	a.until(move, "")

	a.quotas("--max-leases 0 --max-streams 1")
	a.do("tierq group create $Q idle --start latest")
	ctx, stop := context.WithCancel(a.ctx())
	ended := make(chan error, 1)
	go func() {
		_, err := a.own().Receive(ctx, "orders", "idle", client.ReceiveOptions{Wait: 20 * time.Second})
		ended <- err
	}()
	a.awaitGroup("idle", func(g *tierqv1.Group) bool { return g.WaitingReceives > 0 })
	a.refusal(asTenant("tierq receive $Q --group idle --wait 100ms --timeout 1s"), "resize"+raise,
		"tenant $T max_streams")
	stop()
	<-ended

	a.quotas("--max-streams 0 --publish-rate 1")
	bearer := http.Header{"Authorization": {"Bearer " + a.vars["TENANT_TOKEN"]}}
	var refusal string
	rig.Eventually(a.t, rig.ReadyWithin, "a publish is refused", func() error {
		if refusal = a.post("/v1/queues/orders/messages", bearer); !strings.Contains(refusal, "RATE_LIMITED") {
			return rig.ErrNotYet
		}
		return nil
	})
	a.mends(refusal, "Admit"+raise, "tenant $T publish_rate")

	// A token is revoked during a long poll.
	token, err := a.own().CreateToken(a.ctx(), &tierqv1.Token{Tenant: a.tenant, Roles: []string{"consume"}})
	require.NoError(a.t, err)
	for _, h := range a.f.Full() {
		a.until("TIERQ_TOKEN="+token.Token+" tierq status --addr "+h.API, "")
	}
	a.do("tierq tenant configure $T --publish-rate 0; tierq group create $Q quiet --start latest")
	a.do(fmt.Sprintf("curl -s -X POST -H 'Authorization: Bearer %s' "+
		"'http://%s/v1/queues/orders/receive?group=quiet&wait=20s' > answer 2>&1 &", token.Token, a.f.Host(1).API))
	a.awaitGroup("quiet", func(g *tierqv1.Group) bool { return g.WaitingReceives > 0 })
	require.NoError(a.t, a.own().RevokeToken(a.ctx(), token.Id))
	line := a.advice(a.until("cat answer", "revoked"), "recheck: token create")
	a.changes(func() { a.do(line + " --file token") }, "token")
	a.until("tierq receive orders --group quiet --wait 0 --token-file token", "")
}

func adviseOnBackups(a *advising) {
	const raise = ": tenant configure"
	a.do("tierq queue create $Q; seq 100 | tierq send $Q --lines; tierq snapshot save $Q 'first backup'")
	a.quotas("--max-queues 2")
	a.refusal("tierq snapshot restore 'first backup' --queue $Q --as $T/copy", "backup/quota.go admit"+raise,
		"tenant $T max_queues")

	a.do("tierq queue delete $T/copy; tierq queue purge $Q --all")
	a.quotas("--max-bytes 1000")
	a.refusal("tierq snapshot restore 'first backup' --queue $Q --as $T/copy", "backup/quota.go admit"+raise,
		"tenant $T max_bytes")

	a.do("tierq tenant create lab; tierq queue create lab/q; tierq snapshot save --all --tenant lab lab")
	a.do("tierq queue delete lab/q; tierq tenant delete lab")
	a.mends(a.do("tierq snapshot restore lab"), "ensureTenant: token create", "token")
	a.do("tierq snapshot save --all --tenant lab tokens; tierq queue delete lab/q; tierq tenant delete lab")
	_, listed, _ := strings.Cut(a.do("tierq snapshot restore tokens 2>&1 >/dev/null"), "\n  ")
	a.mends("`"+strings.TrimSpace(listed)+"`", "createCommandOf: token create", "token")
	a.do("tierq queue delete lab/q; tierq tenant delete lab")

	a.do("tierq snapshot save $Q 'second backup'",
		`for f in $(cd 'second backup'; find . -type f ! -name '*.json'); do truncate -s 9 "second backup/$f"; done`)
	line := a.advice(a.do("tierq snapshot save $Q third --base 'second backup'"), "noteUnused: snapshot verify")
	a.changes(func() { require.Contains(a.t, a.fails(line), "do not use any part") })
}

func adviseOnManyLeases(a *advising) {
	a.do("tierq queue create $Q; tierq group create $Q workers; seq 1001 | tierq send $Q --lines")
	a.take(a.own(), "orders", "workers", 1001)
	note, _ := a.try("tierq group consumers $Q workers --messages | tail -1")
	require.Contains(a.t, a.looks(strings.ReplaceAll(note, "ADDRESS", "1001"), "printLeased: group explain"), "leased")
	a.set("QUEUE", a.vars["Q"])
	runbook := advised.RunbookSentences(a.t)
	a.looks(runbook["RB-1"], "RB-1: shard watch")
	a.looks(runbook["RB-6"], "RB-6: doctor")
}
