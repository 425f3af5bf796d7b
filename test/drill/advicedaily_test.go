//go:build linux

package drill

import (
	"fmt"
	"io"
	"net/http"
	"strings"
	"time"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/advised"
	"github.com/tierq/tierq/test/internal/rig"
)

// dailySituations share one sound fleet, and run in CI.
var dailySituations = []situation{
	{name: "missing queue", run: adviseOnMissingQueue},
	{name: "missing group", run: adviseOnMissingGroup},
	{name: "forgotten group", run: adviseOnForgottenGroup},
	{name: "full queue", run: adviseOnFullQueue},
	{name: "other options", run: adviseOnOtherOptions},
	{name: "long delays", run: adviseOnDelays},
	{name: "holds", run: adviseOnHolds},
	{name: "held messages", run: adviseOnHeldMessages},
	{name: "moves", run: adviseOnMoves},
	{name: "filters and schedules", run: adviseOnSchedules, staged: true},
	{name: "quotas", run: adviseOnQuotas},
	{name: "tenants and tokens", run: adviseOnAccess},
	{name: "typing", run: adviseOnTyping},
	{name: "rare findings", run: adviseOnRareFindings, staged: true},
}

func adviseOnMissingQueue(a *advising) {
	a.refusal(asTenant("tierq group create $Q workers"), "UnknownQueue: queue create", "$Q")
	a.refusal(asTenant("tierq group configure $Q workers --dead-letter-queue -dead"),
		"mayNameDeadLetterQueue: queue create", "$T/-dead")
	require.Contains(a.t, a.looks(a.fails("tierq queue purge $T/parcel --all"), "withFittingAdvice: queue list"),
		"parcels")

	forgotten := map[string]string{"shop": "parcels", "default": "orders"}[a.tenant]
	ended := make(chan error, 1)
	go func() {
		_, err := a.own().Receive(a.t.Context(), "orders", "workers", client.ReceiveOptions{Wait: 20 * time.Second})
		ended <- err
	}()
	a.awaitGroup("workers", func(g *tierqv1.Group) bool { return g.WaitingReceives > 0 })
	a.do("tierq queue delete $Q")
	refusal := a.fails("tierq queue describe " + forgotten)
	require.NotContains(a.t, refusal, "create")
	a.looks(refusal, "UnknownQueue: queue describe")
	a.mends(fmt.Sprint(<-ended), "consume.go deleted: queue create", "$Q")
}

// awaitGroup waits until a group of the queue orders is as wanted.
func (a *advising) awaitGroup(name string, wanted func(*tierqv1.Group) bool) {
	a.t.Helper()
	rig.Eventually(a.t, rig.ReadyWithin, "a state of group "+name, func() error {
		groups, err := a.own().ListGroups(a.ctx(), "orders")
		for _, g := range groups {
			if g.Name == name && wanted(g) {
				return nil
			}
		}
		return fmt.Errorf("%v: %v", groups, err)
	})
}

func adviseOnMissingGroup(a *advising) {
	a.do("tierq queue create $Q --partitions 2")
	a.refusal(asTenant("tierq receive $Q --group -w --wait 0"), "FindGroup: group create", "$Q group -w")
	a.refusal("tierq group configure $Q late --lease 5s", "findGroup: group create", "$Q group late")
	a.looks(a.fails("tierq group pause $Q lat"), "withFittingAdvice: group list")
	for key, line := range map[string]string{
		"FindGroup: group list": asTenant("tierq dead list $Q"),
		"findGroup: group list": "tierq group configure $Q '$default' --lease 5s",
	} {
		refusal := a.fails(line)
		require.NotContains(a.t, refusal, "create")
		require.Contains(a.t, a.looks(refusal, key), "late")
	}
	configure := func(group string) error {
		_, err := a.own().ConfigureGroup(a.ctx(), "orders", group, &tierqv1.GroupConfig{LeaseMs: 5000}, 1)
		return err
	}
	a.looks(fmt.Sprint(configure("")), "existing: group list")
	a.mends(fmt.Sprint(configure("third")), "existing: group create", "$Q group third")

	// A create that was cut short has left the group in one partition.
	half := func() {
		_, err := a.own().CreateGroup(a.ctx(), &tierqv1.CreateGroupRequest{
			Queue: "orders", Name: "half", Partition: new(uint32(0)), Config: &tierqv1.GroupConfig{MaxAttempts: 9},
		})
		require.NoError(a.t, err)
	}
	half()
	a.mends(a.do("tierq group list $Q"), "notePartialGroups: group create", "$Q group half partitions")
	a.awaitGroup("half", func(g *tierqv1.Group) bool {
		return len(g.Partitions) == 2 && g.Partitions[1].Config.MaxAttempts == 9
	})
	a.do("tierq group delete $Q half")
	half()
	a.mends(a.fails("tierq doctor"), "queues.go Queue: group create", "$Q group half partitions")
	a.cured("everywhere")
}

// adviseOnForgottenGroup has a user look at a queue without --group, again and again.
func adviseOnForgottenGroup(a *advising) {
	a.do("tierq queue create $Q --max-messages 5", "tierq group create $Q workers")
	a.set("QUEUE", a.vars["Q"])
	a.set("GROUP", "$default")
	const gone = "$Q group $GROUP"
	a.mends(a.do(asTenant("tierq receive $Q --wait 0")), "warnOfDefaultGroup: group delete", gone)
	for key, output := range map[string]func() string{
		"fillCommands: group delete":  func() string { return sendToFull(a, "$Q") },
		"unused.go use: group delete": func() string { return a.do("tierq doctor") },
		"groupUnused: group delete":   func() string { return a.console("keeps every message") },
		"RB-13: group delete":         func() string { return advised.RunbookSentences(a.t)["RB-13"] },
	} {
		a.do("tierq receive $Q --wait 0; seq 5 | tierq send $Q --lines; tierq receive $Q --group workers --max 5 --ack")
		a.awaitGroup("workers", func(g *tierqv1.Group) bool { return g.Unfinished == 0 })
		a.mends(output(), key, gone)
		a.until("tierq queue describe $Q --json", `"messages":0\b`)
	}
	a.cured("unused-group")
}

// sendToFull returns the refusal of a send to a full queue. On a busy machine the timeout may come before the refusal.
func sendToFull(a *advising, queue string) string {
	return a.until(asTenant("tierq send "+queue+" more --timeout 100ms"), "tierq: QUEUE_FULL")
}

func adviseOnFullQueue(a *advising) {
	a.do("tierq queue create $Q --max-messages 2; tierq group create $Q '$default'; seq 2 | tierq send $Q --lines")
	a.set("GROUP", "$default")
	a.reject(a.own(), "orders", "", 2)
	a.mends(sendToFull(a, "$Q"), "fillCommands: dead redrive", "$Q group $GROUP counts")
	a.reject(a.own(), "orders", "", 2)
	a.mends(sendToFull(a, "$Q"), "fillCommands: dead purge", "$Q group $GROUP counts")
	a.do("seq 2 | tierq send $Q --lines")
	a.mends(sendToFull(a, "$Q"), "fillCommands: queue configure", "$Q max_messages")
	a.do("seq 2 | tierq send $Q --lines")
	a.mends(a.console("orders/0 is full"), "partitionFull: queue configure", "$Q max_messages")
	a.cured("limits")

	a.do("tierq queue create $T/skipped --max-messages 2; seq 2 | tierq send $T/skipped --lines",
		"tierq group create $T/skipped late --start latest")
	a.changes(func() {
		a.do(a.advice(sendToFull(a, "$T/skipped"), "fillCommands: queue purge"))
	})
	a.do("tierq send $T/skipped x")
}

// adviseOnOtherOptions repeats a create with every option changed.
func adviseOnOtherOptions(a *advising) {
	a.do("tierq queue create $Q; tierq queue create $T/dead; tierq group create $Q '$default' --delays 1s,2s")
	a.set("GROUP", "$default")
	queue := asTenant("tierq queue create $Q --partitions 2 --strict-sequence --overflow drop-oldest --durability " +
		"strict --max-body-bytes 1000 --max-bytes 5MB --max-messages 7 --ttl 90m --max-delay 1d --mode log " +
		"--retain-age 2d --retain-bytes 1MB --retain-messages 5 --dedup-window 1500ms")
	refusal := a.fails(queue)
	a.mends(refusal, "QueueRefusal: queue configure", "$Q strict_sequence", "$Q overflow", "$Q durability",
		"$Q max_body_bytes", "$Q max_bytes", "$Q max_messages", "$Q ttl_ms", "$Q max_delay_ms", "$Q mode",
		"$Q retain_ms",
		"$Q retain_bytes", "$Q retain_messages", "$Q dedup_ms")
	a.mends(refusal, "QueueRefusal: queue grow", "$Q partitions", "$Q group $GROUP partitions")
	a.do(queue)
	for _, flags := range []string{
		"--lease 7s --backoff 2s --backoff-factor 1.5 --backoff-cap 1m --jitter 20 --max-in-flight 9 --record-after " +
			"3s --max-in-flight-per-consumer 3 --dead-letter-queue dead --fair --unlimited-attempts",
		"--delays 3s,1m --max-attempts 7 --dead-at-receive",
	} {
		a.refusal(asTenant("tierq group create $Q '$default' "+flags), "GroupRefusal: group configure",
			"$Q group $GROUP config")
	}
	a.refusal("tierq queue configure $T/dead --partitions 2", "layout_flags.go check: queue grow", "$T/dead partitions")
}

func adviseOnDelays(a *advising) {
	a.do("tierq queue create $Q --max-delay 1h --mode log --retain-age 1d; tierq group create $Q workers")
	a.refusal(asTenant("tierq send $Q x --delay 50h"), "orAllow: queue configure", "$Q max_delay_ms", "$Q retain_ms")
	a.refusal(asTenant("tierq delayed reschedule $Q 1 --delay 5d"), "orAllow: queue configure",
		"$Q max_delay_ms", "$Q retain_ms")
	a.do("tierq send $Q y --delay 1h")
	a.changes(func() {
		a.do(a.advice(a.do(asTenant("tierq group explain $Q workers 1")), "delayedAdvice: delayed reschedule"))
	})
	receipts := a.take(a.own(), "orders", "workers", 1)
	nack := asTenant("tierq settle nack --group workers --delay 9d -- $Q " + receipts[0])
	require.Contains(a.t, a.do(nack), "warning: the delay was cut to 6 days")
	a.mends(a.do(asTenant("tierq group explain $Q workers 2")), "delayedAdvice: delayed cancel",
		"$Q group workers counts")
	require.Contains(a.t, a.do("tierq group explain $Q workers 2"), "finished")
}

func adviseOnHolds(a *advising) {
	a.do("tierq queue create $Q; tierq group create $Q workers --fair")
	for _, key := range []string{`"it's\$HOME"`, "b", "c", "d", "e", "f"} {
		a.do("tierq send $Q m --key " + key)
		receipt := a.take(a.own(), "orders", "workers", 1)[0]
		a.do("tierq settle release --group workers --delay 6h --hold key -- $Q " + receipt)
	}
	explain := asTenant("tierq group explain $Q workers")
	require.Contains(a.t, a.looks(a.do(explain), "holdsAdvice: group holds"), "it's$HOME")
	a.looks(a.do("tierq message retry $Q --group workers --all"), "NoteHolds: group holds")
	a.mends(a.do(explain+" 1"), "liftAdvice: group lift")
	a.mends(a.do("tierq message retry $Q --group workers --key b"), "NoteHolds: group lift")
	require.NotRegexp(a.t, "HOME|key +b ", a.do("tierq group holds $Q workers"))
}

func adviseOnHeldMessages(a *advising) {
	a.do("tierq queue create $Q; tierq group create $Q workers --max-in-flight 1; seq 3 | tierq send $Q --lines")
	explain := asTenant("tierq group explain $Q workers")
	a.reject(a.own(), "orders", "workers", 1)
	a.mends(a.do(explain+" 1"), "redriveAdvice: dead redrive", "$Q group workers counts")
	a.do("tierq queue pause $Q; tierq group pause $Q workers")
	require.Contains(a.t, a.do("TIERQ_TENANT=other tierq group explain $Q workers"), " --tenant "+a.tenant+"`")
	a.mends(a.do(explain), "resumeQueueAdvice: queue resume", "$Q paused")
	a.mends(a.do(explain), "resumeGroupAdvice: group resume", "$Q group workers config paused")
	a.take(a.own(), "orders", "workers", 1)
	a.mends(a.do(explain), "inFlightAdvice: group configure", "$Q group workers config max_in_flight")
	a.do("tierq settle nack --group workers --delay 6h -- $Q " + a.take(a.own(), "orders", "workers", 1)[0])
	a.mends(a.do(explain+" 2"), "retryAdvice: message retry")
	require.Regexp(a.t, `ready +1 `, a.do("tierq browse $Q --group workers --from 2 --limit 1"))
	adviseOnMovedLetters(a)
}

func adviseOnMovedLetters(a *advising) {
	a.do("tierq queue create $Q-dead; tierq group create $Q mover --start latest --dead-letter-queue $Q-dead")
	a.do("tierq send $Q m")
	a.reject(a.own(), "orders", "mover", 1)
	listed := a.until("tierq dead list $Q --group mover", "(?s)^ADDRESS[^\n]*\n[^\n]*1 more of")
	require.Contains(a.t, a.looks(listed, "noteMoved: dead list"), "moved")
	for act, advised := range map[string]string{"retry": "redrive", "remove": "purge"} {
		missed := a.do("tierq message " + act + " $Q --group mover --state dead --dry-run")
		require.Regexp(a.t, `MATCHED\s+1\s`, a.looks(missed, "DeadLetterAdvice: dead "+advised))
	}
	a.do("tierq send $Q acked; tierq receive $Q --group mover --wait 20s --ack")
	require.Contains(a.t, a.looks(a.do("tierq group explain $Q mover 5"), "orMoved: dead list"), "moved")
	a.do("tierq queue configure $Q --max-messages 1")
	waits := a.fails("tierq dead redrive $Q --group mover --all --timeout 1s")
	require.Contains(a.t, a.do(a.advice(waits, "followRedrive: dead cancel")), "cancelled")
	require.Contains(a.t, a.fails(a.advice(waits, "followRedrive: dead status")), "stopped before it finished")
}

func adviseOnMoves(a *advising) {
	a.do("tierq queue create $Q; tierq queue create $Q-dead --max-messages 1; tierq group create $Q old " +
		"--dead-letter-queue $Q-dead; tierq group create $Q new --dead-letter-queue $Q-dead; tierq send $Q m")
	a.reject(a.own(), "orders", "old", 1)
	a.until("tierq dead list $Q --group old", "(?s)^ADDRESS[^\n]*\n[^\n]*1 more of")
	former := a.advice(a.do("tierq dead redrive $Q --group new --all"), "formerRedriveAdvice: dead redrive")
	require.Regexp(a.t, `SKIPPED\s+1\s+0`, a.do(former))

	a.do("tierq send $Q-dead fills")
	a.looks(a.fails("tierq message move-status $Q x"), "withMoves: message move-status")
	waits := a.fails("tierq message move $Q --group new --all --to-queue orders-dead --timeout 1s")
	require.Contains(a.t, a.do(a.advice(waits, "followMove: message move-cancel")), "cancelled")
	require.Contains(a.t, a.fails(a.advice(waits, "followMove: message move-status")), "stopped before it finished")

	a.do("tierq message bury $Q 1 --group new")
	a.until("tierq dead list $Q --group new", "exporting")
	skipped := a.until("tierq dead redrive $Q 1 --group new", "are parked")
	require.Regexp(a.t, "dead letters have waited .* for queue orders-dead", a.looks(skipped, "noteParked: doctor"))
}

func adviseOnQuotas(a *advising) {
	const raise = ": tenant configure"
	a.do("tierq tenant configure $T --max-queues 1")
	a.refusal(asTenant("tierq queue create $Q"), "mayOwn"+raise, "tenant $T max_queues")
	a.do("tierq tenant configure $T --max-queues 100 --max-partitions 2")
	a.mends(a.do("tierq doctor"), "tenants.go quota"+raise, "tenant $T max_partitions")
	a.cured("tenant-quotas")
	a.refusal(asTenant("tierq queue create $T/wide --partitions 3"), "mayOwn"+raise, "tenant $T max_partitions")

	a.quotas("--max-partitions 0 --max-groups 2")
	a.refusal(asTenant("tierq group create $Q workers"), "quota_arbiter.go refusal"+raise, "tenant $T max_groups")
	a.do("seq 3 | tierq send $Q --lines")
	a.quotas("--max-groups 0 --max-leases 1")
	a.take(a.own(), "orders", "workers", 1)
	a.refusal(asTenant("tierq receive $Q --group workers --wait 0"), "home/quota.go raise"+raise,
		"tenant $T max_leases")

	a.quotas("--max-leases 0 --max-bytes 10")
	send := asTenant("tierq send $Q x --timeout 100ms")
	a.mends(a.until(send, "QUOTA_EXCEEDED"), "admitBytes"+raise, "tenant $T max_bytes")
	a.until(send, "")
	a.quotas("--max-bytes 10")
	a.mends(a.until("tierq doctor", "tenant-bytes +warn"), "tenants.go Tenants"+raise, "tenant $T max_bytes")
	a.cured("tenant-bytes")
}

// quotas changes the tenant's quotas, and waits until every full host knows.
func (a *advising) quotas(flags string) {
	a.t.Helper()
	a.do("tierq tenant configure $T " + flags)
	for _, h := range a.f.Full() {
		a.fails("tierq queue describe $T/nosuch --addr " + h.API) // The host reads the catalog before it refuses.
	}
}

func adviseOnAccess(a *advising) {
	for tenant, c := range map[string]struct{ line, site string }{
		"a": {"tierq queue list --tenant a", "catalog/limits.go noTenant"},
		"b": {"tierq token create b --role admin", "createAccessToken"},
		"c": {"tierq tenant configure c --max-queues 3", "tenantConfigure"},
	} {
		a.looks(a.fails(c.line), c.site+": tenant list")
		a.refusal(c.line, c.site+": tenant create", "tenant "+tenant)
	}
	a.refusal("tierq tenant create c --max-queues 4", "compare: tenant configure", "tenant c max_queues")
	a.looks(a.fails("tierq snapshot save --all --tenant d backup"), "backup/fleet.go noTenant: tenant list")
	a.looks(a.fails("tierq token revoke x"), "tokenID: token list")
	err := a.own().RevokeToken(a.ctx(), 0)
	a.looks(fmt.Sprint(err), "RevokeToken: token list")

	chosen := strings.NewReplacer("TENANT", "c")
	header := http.Header{"Authorization": {"Bearer wrong"}, "Content-Type": {"application/json"}}
	line := a.advice(a.post("/tierq.v1.QueueService/CreateQueue", header), "authorize: token create")
	a.changes(func() { a.do(chosen.Replace(line) + " --file token") }, "token")
	a.until("tierq queue create c/q --token-file token", "")

	for key, authorization := range map[string]string{
		"identify": "",
		"unknownKey": "AWS4-HMAC-SHA256 Credential=NOBODY/" + time.Now().UTC().Format("20060102") +
			"/us-east-1/sqs/aws4_request, SignedHeaders=host;x-amz-date, Signature=" + strings.Repeat("0", 64),
	} {
		line := a.advice(a.overSQS(authorization), "caller.go "+key+": token create")
		a.changes(func() { require.Contains(a.t, a.do(chosen.Replace(line)), "SECRET_ACCESS_KEY") }, "token")
	}
	a.set("CONFIG", a.f.Host(1).Config)
	a.do(`install -m 600 /dev/null empty`,
		`sed "s|operator_token_file: [^}]*|operator_token_file: $PWD/empty|" $CONFIG > host.yaml`)
	a.refusal("tierq config check host.yaml", "operatorToken: token generate")
	a.do("tierq queue delete c/q; tierq tenant delete a; tierq tenant delete b; tierq tenant delete c")
}

// overSQS lists the queues through the API of SQS, and returns the answer.
func (a *advising) overSQS(authorization string) string {
	header := http.Header{"Content-Type": {"application/x-amz-json-1.0"}, "X-Amz-Target": {"AmazonSQS.ListQueues"}}
	if authorization != "" {
		header.Set("Authorization", authorization)
		header.Set("X-Amz-Date", time.Now().UTC().Format("20060102T150405Z"))
	}
	return a.post("/", header)
}

// post sends {} to the first host, and returns the answer.
func (a *advising) post(path string, header http.Header) string {
	a.t.Helper()
	req, err := http.NewRequestWithContext(a.ctx(), http.MethodPost, "http://"+a.f.Host(1).API+path,
		strings.NewReader("{}"))
	require.NoError(a.t, err)
	req.Header = header
	res, err := http.DefaultClient.Do(req)
	require.NoError(a.t, err)
	defer func() { _ = res.Body.Close() }()
	body, err := io.ReadAll(res.Body)
	require.NoError(a.t, err)
	return string(body)
}

func adviseOnTyping(a *advising) {
	a.do("tierq queue create $Q; tierq group create $Q '$default' --home 1; seq 2 | tierq send $Q --lines")
	a.set("GROUP", "$default")
	for _, c := range [][2]string{
		{"tierq browse $T/orders/0/1", "RefuseJobID: job"},
		{"tierq lookup $Q x 1", "lookupCommand: browse"},
		{"tierq dead redrive $Q x", "dead.go args: dead list"},
		{"tierq dead status $Q x", "withRedrives: dead status"},
		{"tierq delayed cancel $Q 1 --due x", "delayedArgs: delayed list"},
		{"tierq group move $Q '$default' x", "groupMove: status"},
		{"tierq host drain x", "ParseHostID: host list"},
		{"tierq host drain 9", "unknownHost: host list"},
		{asTenant("tierq group move $Q '$default' 3"), "ReplicaOn: queue describe"},
		{"tierq group move $Q '$default' 9", "table.go table: host list"},
		{"tierq shard rebuild $Q", "shardRebuild: doctor"},
		{"tierq shard release $Q", "shardRelease: doctor"},
		{"tierq shard release $Q --host 3", "releaseReplica: shard digest"},
	} {
		a.looks(a.fails(c[0]), c[1])
	}
	a.looks(fmt.Sprint(a.own().ReleaseReplica(a.ctx(), "orders", 0, 3)), "checks.go Release: shard digest")
	a.looks(a.do("tierq shard diff $Q"), "readDiffs: shard check")
	a.changes(func() {
		a.do(a.advice(a.fails("tierq group configure $Q '$default' --home 2"), "refusePlacement: group move"))
	})
	a.awaitGroup("$default", func(g *tierqv1.Group) bool { return g.HomeHost == 2 })
	a.mends(a.fails("tierq group configure $Q '$default' --start latest"), "refusePlacement: group reset",
		"$Q group $GROUP counts")
	runbook := advised.RunbookSentences(a.t)
	a.looks(runbook["start"], "start: doctor")
	a.looks(runbook["RB-15"], "RB-15: tenant list")
}
