//go:build linux

package drill

import (
	"fmt"
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/advice"
	"github.com/tierq/tierq/test/internal/advised"
	"github.com/tierq/tierq/test/internal/damage"
	"github.com/tierq/tierq/test/internal/rig"
)

// brokenFleets each start and break a fleet of their own.
var brokenFleets = []situation{
	{name: "hosts down", run: adviseOnHostsDown},
	{name: "stalled growth", run: adviseOnStalledGrowth},
	{name: "single server", run: adviseASingleServer},
	{name: "hosts come and go", run: adviseOnChangesOfHosts},
	{name: "layouts and repairs", run: adviseOnLayoutsAndRepairs},
	{name: "standbys", run: adviseOnStandbys},
	{name: "replicas differ", run: adviseOnADispute},
	{name: "catalog differs", run: adviseOnAWrongCatalog},
	{name: "damaged replicas", run: adviseOnDamage},
	{name: "no sound replica", run: adviseWithoutSoundReplica},
	{name: "repaired block", run: adviseOnARepairedBlock},
	{name: "unfinished moves", run: adviseOnUnfinishedMoves},
	{name: "coming replica", run: adviseOnAComingReplica},
	{name: "cut ports", run: adviseOnCutPorts},
	{name: "stalled server", run: adviseOnAStalledServer},
	{name: "no place", run: adviseWithoutPlace},
	{name: "short of space", run: adviseOnLackOfSpace},
	{name: "lost reads", run: adviseOnLostReads},
	{name: "missing trail", run: adviseOnAMissingTrail},
}

// start enters a new fleet that has the bystanders, and a queue orders with messages.
func (a *advising) start(f *rig.Fleet) {
	a.enter(f)
	a.addBystanders()
	f.SetTenant(a.tenant)
	a.do("tierq queue create $Q; tierq group create $Q workers; seq -f 'kept %g' 20 | tierq send $Q --lines")
	a.set("QUEUE", a.vars["Q"])
	a.set("PARTITION", "0")
}

// starts follows the advice to start a host, with that host's file for the example.
func (a *advising) starts(h *rig.Host, output, key string) {
	a.t.Helper()
	line := strings.Replace(a.advice(output, key), advice.HostFile, h.Config, 1)
	a.startHost(strings.Fields(line)[1], h.Config, line)
	h.AwaitReady()
}

func adviseOnHostsDown(a *advising) {
	a.start(rig.NewFleet(a.t, 2, 1))
	second, witness := a.f.Other(a.f.LeaderHost("orders")), a.f.Witness()
	a.do("tierq queue configure $Q --durability strict")
	a.looks(a.console("would refuse publishes"), "nextLossReadOnly: queue describe")
	second.Kill()
	a.looks(a.console("refuses publishes"), "quorumReadOnly: status")
	a.do("tierq queue configure $Q --durability available")
	a.looks(a.console("down or behind$"), "quorumSoft: shard watch")
	a.looks(a.console("on one disk"), "oneDisk: leader get")
	a.looks(a.console("one more host"), "nextLossStops: status")
	a.looks(a.do("tierq shard digest $Q"), "shard.go compareDigests: shard check")
	a.looks(a.fails("tierq shard check $Q"), "RoundAdvice: shard check")
	a.starts(second, a.console("is silent"), "hostSilent: serve")
	a.cured("(hosts|quorum|copies)")

	witness.Kill()
	a.starts(witness, a.fails("tierq serve --config "+witness.Config), "hostCommand: ")
	a.cured("hosts")

	witness.Kill()
	second.Kill()
	a.blind = true
	a.looks(a.console("catalog has no leader"), "noCatalogLeader: status")
	a.looks(a.console("partitions have no leader"), "noLeader: status")
	a.looks(a.console("too few voters"), "nextLossBelowQuorum: status")
	a.looks(a.until("tierq queue list --timeout 2s", "list may be out of date(?s).*not counted"),
		"NoteStaleCatalog: doctor", "countQueues: queue describe")
	runbook := advised.RunbookSentences(a.t)
	a.looks(runbook["RB-7"], "RB-7: status")
	a.looks(runbook["RB-8"], "RB-8: status")
	a.looks(a.until("tierq queue describe $Q", "may be out of date"), "noteStaleCounts: doctor")
	a.looks(a.until("tierq shard check $Q --timeout 20s", "has no leader"), "checkAll: doctor")
	remedy := a.console("hosts are silent")
	second.Start()
	a.starts(witness, remedy, "hostSilent: witness")
	a.cured("(hosts|leader|quorum)")
}

// adviseOnStalledGrowth deletes a dead-letter queue, so that its group cannot be made in a new partition.
func adviseOnStalledGrowth(a *advising) {
	a.start(rig.NewFleet(a.t, 2, 1))
	a.do("tierq queue create $T/dead; tierq group configure $Q workers --dead-letter-queue $T/dead",
		"tierq queue delete $T/dead")
	a.reject(a.own(), "orders", "workers", 1)
	require.Contains(a.t, a.looks(a.console("cannot move to their"), "lettersParked: dead list"), "bad")
	grow := func() string { return a.fails("tierq queue grow $Q --partitions 2 --timeout 2s") }
	require.Contains(a.t, a.looks(grow(), "awaitGrowth: queue describe"), "WAITS_FOR")
	_, err := a.own().GrowQueue(a.ctx(), "orders", 3)
	a.mends(fmt.Sprint(err), "growQueue: queue grow", "$Q partitions")
	grow()
	rig.Eventually(a.t, rig.ReadyWithin, "half of the minute that the doctor waits has passed", func() error {
		growths, err := a.own().Growths(a.ctx(), "orders")
		if err == nil && (len(growths) == 0 || growths[0].ForMs < 30_000) {
			return rig.ErrNotYet
		}
		return err
	})
	remedy := a.console("dding partitions .* is stuck")
	a.looks(remedy, "growthStalled: queue describe")
	require.Equal(a.t, a.advice(remedy, "growthStalled: queue grow"),
		a.advice(a.until("tierq doctor", "growth +warn"), "GrowthText: queue grow"))
	a.mends(remedy, "growthStalled: queue grow", "$Q partitions")
	a.cured("growth")
}

// joins follows the advice to let a new host join, and starts the host.
func (a *advising) joins(h *rig.Host, output, place string) *rig.Host {
	a.t.Helper()
	a.do("rm -f join.token")
	a.mends(output, place+": host token")
	a.mends(strings.ReplaceAll(output, advice.HostFile, h.Config), place+": host join", fmt.Sprint("host ", h.ID))
	h.Restart()
	return h
}

func adviseASingleServer(a *advising) {
	f := rig.LayFleet(a.t, 1, 0)
	first := f.Host(1)
	first.Flags = []string{"--single", "--data", first.Dir, "--api", first.API, "--admin", first.Admin}
	first.Restart()
	a.start(f)
	listed, err := a.own().ListHosts(a.ctx())
	require.NoError(a.t, err)
	first.Raft, first.Peer = listed.Hosts[0].Raft, listed.Hosts[0].Peer
	a.looks(a.fails("tierq shard check $Q"), "RoundAdvice: shard verify")
	remedy := a.console("single server")
	a.mends(remedy, "singleServer: snapshot save")
	a.do("tierq snapshot verify backup-*")

	a.do(`echo "tenants: [{name: $T, queues: [{name: strict, durability: strict}]}]" > queues.yaml`)
	refused := map[string]string{
		"checkDurability": "tierq queue create $T/strict --durability strict",
		"planQueue":       "tierq apply -f queues.yaml",
	}
	outputs := map[string]string{"singleServer": remedy, "hosts.go Fleet": a.do("tierq doctor")}
	for place, line := range refused {
		outputs[place] = a.fails(line)
	}
	second, third := f.LayHost("full"), f.LayHost("witness")
	for _, h := range []*rig.Host{second, third} {
		require.NoError(a.t, os.WriteFile(h.Config, []byte(f.YAML(h)), 0o600))
		a.joins(h, a.fails("tierq replicate"), "mayHave")
	}
	a.use(a.f)
	outputs["onlyReplica"], outputs["oneReplica"] = a.until("tierq doctor", "hold no copy"),
		a.console("only one replica")
	second.Pause()
	outputs["awaitReplication"] = a.fails("tierq replicate --timeout 1s --addr " + first.API)
	second.Resume()
	for place, output := range outputs { // The first of them does the work.
		a.do(a.advice(output, place+": replicate"))
	}
	for _, line := range refused {
		a.do(line)
	}
	a.cured("copies")
}

func adviseOnChangesOfHosts(a *advising) {
	a.start(rig.NewFleet(a.t, 2, 1))
	first, second := a.f.Host(1), a.f.Host(2)

	// Host 1 leaves in good order.
	refusal := a.fails("tierq host remove 1")
	unfinished := a.fails(a.advice(refusal, "removeHost: host drain") + " --timeout 2s")
	a.looks(a.console("cannot be replaced"), "moveBlocked: host list")
	fourth := a.newHost("full")
	join := "tierq host join --config " + fourth.Config
	a.mends(a.fails(join), "joinToken: host token")
	a.mends(a.fails(join+" --token x"), "ParseJoinToken: host token")
	a.do("tierq host token --ttl 1s --file old.token; sleep 2")
	a.mends(a.fails(join+" --token-file old.token"), "checkToken: host token")
	a.do(join + " --token-file join.token")
	fourth.Restart()
	a.do(a.advice(unfinished, "awaitDrain: host drain"))
	require.Equal(a.t, rig.ExitRefused, first.EndedBy(func() { a.do("tierq host remove 1") }))
	first.Gone = true
	a.use(a.f)
	fifth := a.joins(a.newHost("full"), rig.Tail(first.Log, 5), "cache.go Set")
	a.use(a.f)

	// Host 2 comes back without its data.
	a.wipe(second)
	refusal = a.fails("tierq serve --config " + second.Config)
	second.Gone = true
	a.use(a.f)
	a.mends(refusal, "joinHost: host remove", "host 2")
	a.until("tierq host list --json | grep -c '\"host\":2,' || true", "^0\n")
	a.joins(a.newHost("full"), refusal, "joinHost")

	// A host starts that nobody has let join, and host 5 is gone for good.
	stranger := a.newHost("full")
	a.joins(stranger, a.fails("timeout 20 tierq serve --config "+stranger.Config), "token.go Admit")
	a.wipe(fifth)
	fifth.Gone = true
	a.use(a.f)
	a.mends(a.fails("tierq host remove 5"), "removeHost: host remove", "host 5")
	a.cured("(hosts|replicas|quorum|copies)")
}

// adviseOnADispute has two replicas that differ, and that are both sound.
func adviseOnADispute(a *advising) {
	a.start(rig.NewFleet(a.t, 2, 1))
	wrong := a.f.Other(a.f.LeaderHost("orders"))
	chosen := strings.NewReplacer("HOST", fmt.Sprint(wrong.ID))
	dispute := func() string {
		a.forge(wrong, "orders", 7, "kept", "FAKE")
		return a.until("tierq shard check $Q", "none is known to be wrong")
	}
	mended := func() {
		a.until("tierq shard check $Q", "")
		a.cured("(standing|replicas|quorum)")
		require.NotContains(a.t, a.do("tierq browse $Q --addr "+wrong.API), "FAKE")
	}
	verdict := dispute()
	require.Contains(a.t, a.looks(verdict, "undecidedAdvice: shard diff"), "FAKE")
	a.looks(a.console("disagree"), "replicasUndecided: shard diff")
	a.looks(a.until("grep -h 'replicas differ' "+a.f.Dir+"/host-*.log", "tierq"), "round: doctor")
	a.looks(a.until("tierq group move $Q workers 1 && tierq group move $Q workers 2", "serves nothing"),
		"refuseWithheld: doctor")
	a.mends(chosen.Replace(verdict), "undecidedAdvice: shard rebuild")
	mended()

	dispute()
	a.newHost("full")
	a.do("tierq host token --file token; tierq host join --config $NEW_CONFIG --token-file token")
	a.f.Hosts[3].Restart()
	a.do("tierq host drain $HOST --no-wait")
	reason := a.until("tierq host list --moves", "discard one side")
	a.do("tierq host drain $HOST --cancel")
	a.looks(reason, "needsChoice: shard diff")
	line := chosen.Replace(a.advice(reason, "needsChoice: shard rebuild"))
	a.looks(a.fails(line+" --timeout 400ms"), "awaitRebuild: host list")
	mended()
}

func adviseOnDamage(a *advising) {
	a.start(rig.NewFleet(a.t, 2, 1))
	a.do("tierq snapshot save $Q backup")
	wrong := a.f.Other(a.f.LeaderHost("orders"))
	a.hurt(wrong)
	a.looks(a.until("tierq shard check $Q", "the fleet heals it"), "wrongAdvice: shard watch")

	// The fleet heals a partition once a week.
	a.hurt(wrong)
	verdict := a.until("tierq shard check $Q", "waits for you")
	a.looks(verdict, "wrongAdvice: shard diff")
	remedy := a.console("waits for you")
	a.looks(remedy, "quarantineWaits: shard diff")
	warning := a.fails(fmt.Sprint("tierq shard release $Q --host ", wrong.ID))
	line := a.advice(verdict, "wrongAdvice: shard rebuild")
	require.Equal(a.t, line, a.advice(remedy, "quarantineWaits: shard rebuild"))
	require.Equal(a.t, line, a.advice(warning, "releaseWarning: shard rebuild"))
	a.changes(func() { a.do(line) })
	a.until("tierq shard check $Q", "")
	a.cured("(standing|replicas|quorum)")

	a.hurt(a.f.Full()...)
	a.until("tierq shard check $Q", "bad record")
	remedy = strings.ReplaceAll(a.console("holds a bad record"), "DIR", "backup")
	a.mends(remedy, "replicasFlawed: snapshot restore", "$Q")
	a.cured("standing")

	// A stopped host's queues are taken into a backup.
	a.do("tierq queue create $T/lost; tierq send $T/lost x")
	a.f.AwaitTwoCopies("lost")
	a.f.AwaitConverged("lost")
	wrong.Stop()
	dir := filepath.Join(a.t.TempDir(), "what is left")
	a.set("BACKUP", dir)
	a.at(wrong)
	recovery := `tierq shard recover $DIR "$BACKUP" --queue $T/lost`
	a.set("NUMBER", acceptNumber.FindStringSubmatch(a.fails(recovery))[1])
	output := a.do(recovery + " --accept $NUMBER")
	require.DirExists(a.t, dir)
	wrong.Restart()
	a.do("tierq queue delete $T/lost")
	a.mends(output, "shardRecover: snapshot restore", "$T/lost")
}

// adviseWithoutSoundReplica loses the only sound replica while the other one is in quarantine.
func adviseWithoutSoundReplica(a *advising) {
	a.start(rig.NewFleet(a.t, 2, 1))
	sound := a.f.LeaderHost("orders")
	wrong := a.f.Other(sound)
	a.hurt(wrong)
	a.until("tierq shard check $Q", "the fleet heals it")
	a.hurt(wrong)
	a.until("tierq shard check $Q", "waits for you")
	sound.Kill()
	a.at(wrong)
	refusal := a.until("tierq send $Q x --timeout 1s", "no sound one can serve")
	line := strings.ReplaceAll(a.advice(refusal, "Divergent: shard release"), "HOST", "$HOST")
	require.Contains(a.t, a.fails(line), "Accept that with --yes")
	a.do(a.advice(advised.RunbookSentences(a.t)["RB-2"], "RB-2: shard release"))
	a.until("tierq send $Q x --timeout 5s", "")
	a.do("tierq queue delete $Q")
}

// hurt changes a stored message of the queue orders on some hosts, and leaves its checksum wrong.
func (a *advising) hurt(hosts ...*rig.Host) {
	q, err := a.f.Describe("orders")
	require.NoError(a.t, err)
	a.proveEqual()
	for _, h := range hosts {
		h.Stop()
		damage.Message(a.t, h, q.Partitions[0].Shard)
		h.Restart()
		a.f.AwaitCaughtUp(h, "orders")
	}
}

var acceptNumber = regexp.MustCompile(`--accept (\d+)`)
