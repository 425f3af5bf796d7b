//go:build linux

package drill

import (
	"bytes"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/rig"
)

func adviseCommandsCutShort(a *advising) {
	before := a.state(a.t)
	bench := "tierq bench --tenant $T --duration 100ms --size 16 --in-flight 1 --timeout 5s"
	line := a.advice(a.holds(bench, "DeleteQueue", 1).output(), "cleanUp: queue delete")
	require.NotEqual(a.t, before, a.state(a.t))
	a.do(line)
	a.returnsTo(before)

	raised := strings.Replace(baseQuotas, "--max-queues 100 ", "--max-queues 4321 ", 1)
	put := a.holds("tierq tenant put $T "+raised, "ListTenants", 2)
	require.Contains(a.t, a.looks(put.cancel().failure(), "putTenant: tenant list"), "4321")

	a.do("tierq queue create $Q")
	check := a.holds("tierq shard check $Q --timeout 5s", "AwaitCheck", 1)
	require.Contains(a.t, a.looks(check.failure(), "checkAll: shard digest"), "equal")
}

// returnsTo waits until the fleet has a former state again.
func (a *advising) returnsTo(former map[string]string) {
	a.t.Helper()
	rig.Eventually(a.t, rig.ReadyWithin, "the fleet is as it was", func() error {
		if changed := differences(former, a.state(a.t)); len(changed) > 0 {
			return fmt.Errorf("%q differ", changed)
		}
		return nil
	})
}

func adviseOnDisturbedRestores(a *advising) {
	// A publish takes the room that the restore has counted on.
	a.do("tierq queue create $Q; printf %060000d 0 | tierq send $Q --lines; tierq snapshot save $Q backup")
	a.quotas("--max-bytes 150000")
	restore := "tierq snapshot restore backup --queue $Q --as $T/copy"
	held := a.holds(restore, "FinishRestore", 1)
	a.do("printf %060000d 0 | tierq send $Q --lines")
	rig.Eventually(a.t, rig.ReadyWithin, "the proxy's host counts the publish", func() error {
		tenants, err := a.f.Client(client.Options{Addrs: a.f.Addrs()[:1], Token: a.token}).ListTenants(a.ctx())
		for _, t := range tenants {
			if t.Name == a.tenant && t.GetChargedBytes() > 120_000 {
				return nil
			}
		}
		return errors.Join(rig.ErrNotYet, err)
	})
	a.mends(held.pass().failure(), "AdmitRestore: tenant configure", "tenant $T max_bytes")
	a.do(restore)

	// A tenant comes back above its quota, and the fleet is out of reach when the quota is to be set back.
	a.do("tierq tenant create lab --publish-rate 500 --max-groups 70",
		"tierq queue create lab/a; tierq queue create lab/b",
		"tierq tenant configure lab --max-queues 1; tierq snapshot save --all --tenant lab lab",
		"tierq queue delete lab/a; tierq queue delete lab/b")
	before := a.state(a.t)
	output := a.holds("tierq snapshot restore lab", "PutTenant", 2).cut().failure()
	a.mends(output, "withRoom: tenant configure", "tenant lab max_queues")
	a.do("tierq queue delete lab/a; tierq queue delete lab/b")
	a.returnsTo(before)
	a.do("tierq tenant delete lab")
}

func adviseOnARepairedBlock(a *advising) {
	f := rig.LayFleet(a.t, 1, 0)
	h := f.Host(1)
	h.Configure("single: true\n")
	h.Restart()
	a.start(f)
	body := make([]byte, 1000)
	_, _ = rand.NewChaCha8([32]byte{}).Read(body) // No compression hides these bytes.
	_, err := a.own().Publish(a.ctx(), "orders", client.Message{Body: body})
	require.NoError(a.t, err)
	a.do("tierq queue create $T/next; tierq send $T/next x")
	h.Stop()
	h.Restart()
	stored := a.do("tierq browse $Q --json")

	// The check finds the damage. The store then repairs the block, to cut the deleted queue from its neighbours.
	a.flipBit(h, body[500:532])
	a.fails("tierq shard check $T/next")
	a.do("tierq queue delete $T/next")
	a.until("cat "+h.Log, "replica-data-removed")
	for row := range strings.Lines(a.until("tierq shard watch --once", "repaired block")) { // one for each neighbour
		if strings.Contains(row, "repaired block") {
			require.NotContains(a.t, a.looks(row, "withProofs: shard verify"), "fail")
			a.changes(func() { a.do(a.advice(row, "withProofs: shard release")) })
		}
	}
	require.Contains(a.t, a.do("tierq shard watch --once"), "no replica is catching up")
	a.cured("(standing|replicas)")
	require.Equal(a.t, stored, a.do("tierq browse $Q --json"))
}

// flipBit changes the first bit of some bytes in a host's table files.
func (a *advising) flipBit(h *rig.Host, of []byte) {
	tables, err := filepath.Glob(filepath.Join(h.Dir, "state", "*.sst"))
	require.NoError(a.t, err)
	for _, table := range tables {
		content, _ := os.ReadFile(table) // A compaction may have removed the file.
		if at := bytes.Index(content, of); at >= 0 {
			file, err := os.OpenFile(table, os.O_WRONLY, 0)
			require.NoError(a.t, err)
			_, err = file.WriteAt([]byte{of[0] ^ 1}, int64(at))
			require.NoError(a.t, errors.Join(err, file.Close()))
			return
		}
	}
	require.Fail(a.t, "no table holds the bytes")
}

func adviseOnUnfinishedMoves(a *advising) {
	a.start(rig.NewFleet(a.t, 2, 1))
	drain := a.holds("tierq host drain 2 --no-wait", "ListHosts", 1)
	require.Contains(a.t, a.looks(drain.cancel().failure(), "hostDrain: host list"), "draining")
	a.do("tierq host drain 2 --cancel")

	a.do("tierq queue create $T/wide --partitions 8")
	rebalances := func(key string, stop func() string) {
		a.admit(a.newHost("full"))
		a.until("tierq rebalance --dry-run", "replica")
		line := a.advice(stop(), key)
		a.changes(func() { a.do(line) })
		require.NotContains(a.t, a.do("tierq rebalance --dry-run"), "replica")
		a.cured("(replicas|quorum|copies)")
	}
	// The first call makes the plan, and the second call begins the moves.
	rebalances("rebalanceCommand: rebalance", func() string {
		return a.holds("tierq rebalance", "Rebalance", 3).cancel().failure()
	})
	rebalances("rebalance.go rebalance: rebalance", func() string {
		return a.holds("tierq rebalance --timeout 5s", "Rebalance", 3).failure()
	})
}

// admit lets the newest host join, and starts that host.
func (a *advising) admit(h *rig.Host) {
	a.do("tierq host token --file $TOKEN_FILE; tierq host join --config $NEW_CONFIG --token-file $TOKEN_FILE")
	h.Restart()
	a.use(a.f)
}

// adviseOnAComingReplica moves a replica to a host whose Raft port is cut, so the new replica gets no vote.
func adviseOnAComingReplica(a *advising) {
	a.start(rig.NewFleet(a.t, 2, 1))
	h := a.newHost("full")
	raft := newPortGate(a.t, h.Raft)
	h.Configure(fmt.Sprintf("listen: {raft: %s}\n", raft.bound))
	a.admit(h)
	a.cured("(hosts|ports|replicas)")
	a.blind = true
	raft.cut.Store(true)
	a.do("tierq host drain 2 --no-wait")
	move := "tierq group move $Q workers 4 --addr " + a.f.Host(1).API
	require.Contains(a.t, a.looks(a.until(move, "is being added or removed"), "ReplicaOn: host list"), "orders")
	raft.mend()
	a.until(move, "")
}

func adviseOnCutPorts(a *advising) {
	f := rig.LayFleet(a.t, 2, 1)
	second := f.Host(2)
	raft, peer := newPortGate(a.t, second.Raft), newPortGate(a.t, second.Peer)
	second.Configure(fmt.Sprintf("listen: {raft: %s, peer: %s}\n", raft.bound, peer.bound))
	f.StartAll()
	a.start(f)
	a.blind = true

	peer.cut.Store(true)
	look := `curl -s -m 2 -H 'Content-Type: application/json' -d '{"host": 2}' http://` + f.Host(1).API +
		"/tierq.v1.FleetService/ListEvents" // The command would go to host 2 by itself.
	require.Contains(a.t, a.looks(a.until(look, "does not reach the peer port"), "mayLook: doctor"), "peer port")
	peer.mend()
	a.cured("(hosts|ports)")

	raft.cut.Store(true)
	f.Witness().Kill()
	refusal := a.until("tierq group create $Q late --timeout 2s", "Raft links are cut")
	require.Contains(a.t, a.looks(refusal, "withUnhealthyHosts: doctor"), "raft port")
	raft.mend()
	f.Witness().Restart()
	a.cured("(hosts|ports|leader|quorum)")
}

// adviseWithoutPlace has a witness in the domain of host 1. So a layout with the witness needs hosts 2 and 3, while the
// catalog votes on the three full hosts.
func adviseWithoutPlace(a *advising) {
	f := rig.LayFleet(a.t, 3, 1)
	for _, h := range f.Hosts {
		config := strings.Replace(f.YAML(h), "domain: d4", "domain: d1", 1)
		require.NoError(a.t, os.WriteFile(h.Config, []byte(config), 0o600))
	}
	f.StartAll()
	a.start(f)
	f.Host(3).Kill()
	f.Host(4).Kill()
	const bothSilent = `(?s)host 3 +[^\n]*silent.*host 4 +[^\n]*silent`
	for _, h := range f.Hosts[:2] {
		a.until("tierq doctor --addr "+h.API, bothSilent)
	}
	create := "tierq queue create $T/new --replicas 2 --witnesses 1 --timeout 3s"
	require.Regexp(a.t, bothSilent, a.looks(a.until(create, "a new partition needs"), "mayElect: doctor"))
	f.Host(3).Restart()
	a.until(create, "")
	f.Host(4).Restart()
	a.cured("(hosts|leader|quorum)")
}

func adviseOnLostReads(a *advising) {
	a.start(rig.NewFleet(a.t, 2, 1))
	check := a.holds("tierq shard check $Q --timeout 170s", "AwaitCheck", 1)
	for round := range 5 {
		if round > 0 {
			check.awaitCall()
		}
		leader := a.f.LeaderHost("orders")
		leader.Kill()
		leader.Restart()
		a.f.AwaitConverged("orders")
		check.pass()
	}
	a.looks(check.failure(), "checkUntilDone: doctor")
	a.until("tierq shard check $Q", "")

	second := a.f.Host(2)
	second.Kill()
	output := a.until("tierq shard verify $Q", "does not answer reads")
	require.Contains(a.t, a.looks(output, "printExamined: doctor"), "host 2")
	second.Restart()
	a.until("tierq shard verify $Q", "")
}
