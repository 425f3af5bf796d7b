//go:build linux

package drill

import (
	"errors"
	"os"
	"strings"
	"time"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/internal/advice"
	"github.com/tierq/tierq/node/doctor"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/test/internal/advised"
)

// examined is what the doctor reads of a fleet and of the queue orders. p and g are the first partition and group.
type examined struct {
	status   *tierqv1.FleetStatusResponse
	hosts    *tierqv1.ListHostsResponse
	tenants  []*tierqv1.Tenant
	q        *tierqv1.Queue
	p        *tierqv1.Partition
	g        *tierqv1.Group
	growths  []*tierqv1.Growth
	standing *tierqv1.CheckStatusResponse
	digests  []*tierqv1.ReplicaDigest
	warnings []*tierqv1.HostWarning // of host 1
	// unconsumed has the groups that a survey has found without a consumer.
	unconsumed []string
}

// staged returns the details and the remedies of the doctor for a real reading that stage has changed.
func (a *advising) staged(stage func(*examined)) string {
	a.t.Helper()
	c, ctx, r := a.own(), a.ctx(), &examined{standing: &tierqv1.CheckStatusResponse{}}
	var errs [5]error
	r.status, errs[0] = c.FleetStatus(ctx)
	r.hosts, errs[1] = c.ListHosts(ctx)
	r.tenants, errs[2] = c.ListTenants(ctx)
	r.q, errs[3] = c.DescribeQueue(ctx, "orders")
	r.growths, errs[4] = c.Growths(ctx, "orders")
	require.NoError(a.t, errors.Join(errs[:]...))
	r.p, r.g = r.q.Partitions[0], r.q.Groups[0]
	r.p.QuorumState, r.p.DataCopies = 0, 2 // Only the leader's host knows them.
	stage(r)

	e := &doctor.Examination{AllTenants: true, Now: time.Now()}
	partition := doctor.Partition{Tenant: a.tenant, Queue: "orders"}
	e.Fleet(r.status)
	e.Warnings(1, r.warnings)
	e.Hosts(r.hosts)
	e.Tenants(r.tenants)
	e.Queue(a.tenant, r.q, r.q.Groups)
	e.Consumers(a.tenant, &tierqv1.QueueStats{Name: "orders", GroupsWithoutConsumer: r.unconsumed})
	e.Growths(a.tenant, "orders", r.growths)
	e.NextLoss(a.tenant, r.q)
	e.Standing(partition, r.standing)
	if r.digests != nil {
		e.Digests(partition, r.digests, nil)
	}
	var text strings.Builder
	for _, f := range e.Findings() {
		text.WriteString(f.Detail + "\n")
	}
	for _, g := range e.Groups() {
		text.WriteString(g.Remedy + "\n")
	}
	return text.String()
}

// stagedLook is a finding whose advice only looks.
type stagedLook struct {
	keys  string // separated by commas
	stage func(*examined)
}

func (a *advising) looksAtStaged(looks ...stagedLook) {
	a.t.Helper()
	var keys []string
	var output string
	for _, l := range looks {
		keys, output = append(keys, strings.Split(l.keys, ", ")...), output+a.staged(l.stage)
	}
	a.looks(output, keys...)
}

func standingOf(replicas ...*tierqv1.ReplicaStanding) func(*examined) {
	return func(r *examined) { r.standing.Replicas = replicas }
}

func warningOf(kind string) func(*examined) {
	return func(r *examined) { r.warnings = []*tierqv1.HostWarning{{Kind: kind}} }
}

// followsInitAdvice covers the advice that is about the directory of `tierq init`, and changes no fleet.
func (a *advising) followsInitAdvice() {
	const create = "tierq init --full a,b --witness c"
	a.do(a.advice(a.fails("tierq init renew"), "open: init") + strings.TrimPrefix(create, "tierq init"))
	a.do(a.advice(a.fails(create), "Create: init add") + " --full d")
	for key, kind := range map[string]string{
		"certificateExpiring": doctor.WarningCertificateExpiring, "certificateExpired": doctor.WarningCertificateExpired,
	} {
		a.do("cp tierq-fleet/hosts/d/host.pem before.pem", a.advice(a.staged(warningOf(kind)), key+": init renew"),
			"! cmp tierq-fleet/hosts/d/host.pem before.pem")
	}
}

func digestsOf(first, second string, secondIndex uint64) func(*examined) {
	return func(r *examined) {
		r.digests = []*tierqv1.ReplicaDigest{
			{Host: 1, AppliedIndex: 1, Digest: first}, {Host: 2, AppliedIndex: secondIndex, Digest: second},
		}
	}
}

// adviseOnRareFindings covers the findings that tell of a bug, of a newer version, or of a moment that passes.
func adviseOnRareFindings(a *advising) {
	a.do("tierq queue create $Q; tierq group create $Q '$default' --home 1")
	a.looksAtStaged(
		stagedLook{"inFlightMiscounted: doctor", func(r *examined) { r.g.InFlight = 1 }},
		stagedLook{"retryingMiscounted: doctor", func(r *examined) { r.g.Retrying = 1 }},
		stagedLook{"inFlightOverLimit: group consumers", func(r *examined) { r.g.InFlight, r.g.Unfinished = 1e6, 1e6 }},
		stagedLook{"leaderUnconfirmed: doctor", func(r *examined) { r.p.Stale = true }},
		stagedLook{"quorumUnknown: leader get", func(r *examined) { r.p.QuorumState = 99 }},
		stagedLook{"homePending: leader get", func(r *examined) { r.g.HomeHost = 0 }},
		stagedLook{"homeSilent: leader get", func(r *examined) {
			r.status.Hosts[0].Alive, r.status.Hosts[0].Health = false, tierqv1.HealthGone
		}},
		stagedLook{"catalogLeader: events", func(r *examined) { r.status.CatalogLeaderHost = 0 }},
		stagedLook{"whyNoLeader: events", func(r *examined) { r.p.LeaderHost = 0 }},
		stagedLook{"quorumElecting: status", func(r *examined) { r.p.QuorumState = 3 }},
		stagedLook{"lookAheadFull: group explain", func(r *examined) {
			r.g.Account = &tierqv1.GroupAccount{LookAheadFull: true}
		}},
		stagedLook{"hosts.go Fleet: events", func(r *examined) {
			r.status.Hosts[1].Alive, r.status.Hosts[1].Refused = false, true
			r.status.Hosts[1].Health = tierqv1.HealthGone
		}},
		stagedLook{"consumerMissing: group consumers", func(r *examined) { r.unconsumed = []string{r.g.Name} }},
		stagedLook{"jobsUnhandled: browse", func(r *examined) {
			r.g.Account = &tierqv1.GroupAccount{Unhandled: 1, UnhandledSinceUnixMs: 1}
		}},
		stagedLook{"jobsSuspected: browse, jobsSuspected: message retry", func(r *examined) {
			r.g.Account = &tierqv1.GroupAccount{Suspects: 1} // The retry matches nothing here; RB-28 has real suspects.
		}},
		stagedLook{"groupUnread: group explain", func(r *examined) {
			r.g.Unfinished, r.g.OldestAgeMs = 1000, uint64(time.Hour.Milliseconds())
		}},
	)
	a.changes(func() {
		remedy := a.staged(func(r *examined) { r.g.HomeHost = 3 })
		a.do(a.advice(remedy, "homeMisplaced: group move"))
	})
	a.cured("home")
}

// adviseOnRareFindingsOfHosts has the staged findings whose advice takes seconds.
func adviseOnRareFindingsOfHosts(a *advising) {
	a.do("tierq queue create $Q; tierq group create $Q workers")
	type standing = tierqv1.ReplicaStanding
	catchUp := func(heal bool) func(*examined) {
		return standingOf(&standing{Host: 1, CatchUp: &tierqv1.CatchUp{Host: 1, Heal: heal}})
	}
	cut := func(raft, peer []uint64) func(*examined) {
		return func(r *examined) { r.status.Hosts[0].RaftCutFrom, r.status.Hosts[0].PeerCutFrom = raft, peer }
	}
	for _, l := range []stagedLook{
		{"whyNoLeader: shard watch", func(r *examined) { r.p.LeaderHost = 0 }},
		{"replicaCatchesUp: shard watch, replicas.go catchUp: shard watch", catchUp(false)},
		{"replicaHeals: shard watch", catchUp(true)},
		{"quarantineHeals: shard watch", standingOf(&standing{Host: 1, Standing: "quarantined", Heal: true},
			&standing{})},
		{"comparisonOverdue: shard check, Standing: shard check", standingOf(&standing{Host: 1, Overdue: true})},
		{"digestsDiffer: shard check, Digests: shard check", digestsOf("a", "b", 1)},
		{"digestsUnproven: shard check", digestsOf("a", "a", 2)},
		{"quorumQuarantined: shard digest", func(r *examined) { r.p.QuorumState = 4 }},
		{"hostWithoutVote: host list, portFix: host list", cut([]uint64{2, 3}, nil)},
		{"raftLinkCut: host list", cut([]uint64{2}, nil)},
		{"peerPortCut: host list", cut(nil, []uint64{2})},
		{"replicaReplaced: host list", func(r *examined) {
			r.hosts.Moves = []*tierqv1.ReplicaMove{{Queue: "orders", Tenant: a.tenant, Why: "lost", FromHost: 1}}
		}},
		{"clockRefused: doctor, clocks: doctor", func(r *examined) {
			r.hosts.Hosts[0].ClockKnown, r.hosts.Hosts[0].ClockRefused = true, true
		}},
	} {
		a.looksAtStaged(l)
	}
	a.looksAtSickHosts()
	allWrong := a.staged(standingOf(&standing{Host: 1, Standing: "quarantined"}, &standing{Host: 2,
		Standing: "quarantined"}))
	a.looks(strings.ReplaceAll(allWrong, "HOST", "1"), // The release of a sound replica changes nothing.
		"allQuarantined: shard diff", "allWrongAdvice: shard diff", "allWrongAdvice: shard release")
	ownFile := strings.NewReplacer(advice.HostFile, a.f.Host(1).Config)
	for key, stage := range map[string]func(*examined){
		"apiUnspecified":  func(r *examined) { r.status.Hosts[0].ApiUnspecified = true },
		"hostUnreachable": func(r *examined) { r.hosts.Hosts[0].Raft = "0.0.0.0:1" },
		"configDoubtful":  warningOf(doctor.WarningConfig),
		"handshakeFails":  warningOf(doctor.WarningHandshake),
	} {
		a.looks(ownFile.Replace(a.staged(stage)), key+": config check")
	}
	a.looks(a.staged(warningOf(doctor.WarningMemoryLow)), "memoryLow: tenant list")
	a.looks(a.staged(warningOf("of a later version")), "unknownWarning: doctor")
	a.followsInitAdvice()
	a.looks(a.do("tierq errors"), "table.go table: doctor")
	a.looks(code.Unreadable(nil).Text, "Unreadable: doctor")
	a.looks(a.hints("ui/findings.tsx"), "findings.tsx hint: doctor")
	signIn := strings.ReplaceAll(a.advice(a.hints("screens/signin.tsx"), "signin.tsx hint: token create"), "TENANT",
		"$T")
	a.changes(func() { a.do(signIn) }, "token")
	e := new(doctor.Examination)
	e.Check("stats", "", false, doctor.Warn, "no answer")
	a.looks(e.Groups()[0].Remedy, "addOwn: doctor")

	// The fleet refuses a loop, unless two groups are configured in one moment.
	a.do("tierq queue create $T/dead; tierq group create $T/dead back; tierq group configure $Q workers " +
		"--dead-letter-queue dead")
	for _, key := range []string{"Loops", "deadLetterLoop"} {
		groups, err := a.own().ListGroups(a.ctx(), "orders")
		require.NoError(a.t, err)
		back := proto.CloneOf(groups[0])
		back.Config.DeadLetterQueue = "orders"
		loop := map[string][]*tierqv1.Group{"orders": groups, "dead": {back}}
		e := new(doctor.Examination)
		e.Loops(a.tenant, []string{"orders"}, func(queue string) []*tierqv1.Group { return loop[queue] })
		output := map[string]string{"Loops": e.Findings()[0].Detail, "deadLetterLoop": e.Groups()[0].Remedy}[key]
		a.mends(output, key+": group configure", "$Q group workers config dead_letter_queue")
		a.do("tierq group configure $Q workers --dead-letter-queue dead")
	}
}

// hints returns a file of the console, with its fixed commands in backquotes.
func (a *advising) hints(file string) string {
	source, err := os.ReadFile(advised.SourceRoot + "/node/internal/console/page/src/" + file)
	require.NoError(a.t, err)
	return strings.NewReplacer("`", "", "<code>", "`", "</code>", "`").Replace(string(source))
}
