package doctor

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// judged returns the status that host 2 gives of two full hosts and a witness. h has the hosts by id.
func judged(change func(h map[uint64]*tierqv1.Host)) *tierqv1.FleetStatusResponse {
	st, hosts := fleetOf(), map[uint64]*tierqv1.Host{}
	st.Host, st.CatalogLeaderHost, st.Hosts = 2, 2, st.Hosts[:3]
	for _, h := range st.Hosts {
		h.Health, hosts[h.Id] = tierqv1.HealthHealthy, h
	}
	change(hosts)
	return st
}

func sicken(h *tierqv1.Host, health, cause string, delayMs uint64) {
	h.Health, h.HealthCause, h.HealthDelayMs = health, cause, delayMs
}

func cutApart(a, b *tierqv1.Host, relay uint64) {
	for to, from := range map[*tierqv1.Host]uint64{a: b.Id, b: a.Id} {
		to.RaftCutFrom, to.PeerCutFrom = append(to.RaftCutFrom, from), append(to.PeerCutFrom, from)
		if relay != 0 {
			to.PeerRelays = []*tierqv1.PeerRelay{{FromHost: from, ViaHost: relay}}
		}
	}
}

func TestNamesTheSickHostOrLink(t *testing.T) {
	type hosts = map[uint64]*tierqv1.Host
	const effects = " +quorum +copies +next-loss"
	for name, c := range map[string]struct {
		change             func(hosts)
		row, card, runbook string
	}{
		"a stalled disk": {func(h hosts) { sicken(h[1], "stalled", "disk", 12_340) },
			"health | fail | host 1 | the disk of host 1 has not completed a write for 12.3s",
			"fail: The disk of host 1 is stalled" + effects, "RB-23"},
		"a stalled engine": {func(h hosts) { sicken(h[1], "stalled", "engine", 2000) },
			"health | fail | host 1 | the Raft engine of host 1 has made no progress for 2s",
			"fail: The Raft engine of host 1 is stalled" + effects, "RB-23"},
		"a slow disk": {func(h hosts) { sicken(h[1], "slow", "disk", 300) },
			"health | warn | host 1 | the disk of host 1 takes 300ms",
			"warn: The disk of host 1 is slow" + effects, "RB-23"},
		"a slow link": {func(h hosts) { h[1].RaftSlowWith, h[2].RaftSlowWith = []uint64{2}, []uint64{1} },
			"links | warn | hosts 1 and 2 | the link between hosts 1 and 2 is slow",
			"warn: The link between hosts 1 and 2 is slow" + effects, "RB-24"},
		"a far host": {func(h hosts) { sicken(h[1], "slow", "links", 450); h[1].RaftSlowWith = []uint64{2, 3} },
			"links | warn | host 1 | the links of host 1 are slow, with round trips of up to 450ms",
			"warn: The links of host 1 are slow" + effects, "RB-24"},
		"a lossy host": {func(h hosts) { sicken(h[1], "slow", "links", 0); h[1].RaftSlowWith = []uint64{2, 3} },
			"links | warn | host 1 | the links of host 1 lose packets",
			"warn: The links of host 1 are slow" + effects, "RB-24"},
		"a relayed cut": {func(h hosts) { cutApart(h[1], h[2], 3) },
			"links | fail | hosts 1 and 2 | hosts 1 and 2 do not reach each other; host 3 hears both",
			"fail: Hosts 1 and 2 do not reach each other +ports +ports" + effects, "RB-24"},
		"a cut without a relay": {func(h hosts) { cutApart(h[1], h[2], 0); h[1].Alive = false },
			"links | fail | hosts 1 and 2 | hosts 1 and 2 do not reach each other; host 3 hears both",
			"fail: Hosts 1 and 2 do not reach each other +hosts +ports +ports" + effects, "RB-24"},
		"a host that is cut off": {func(h hosts) { h[1].RaftCutFrom = []uint64{2, 3} },
			"links | fail | host 1 | host 1 runs, but Raft links it with no other host",
			"fail: Host 1 is cut off from the other hosts +ports" + effects, "RB-24"},
	} {
		t.Run(name, func(t *testing.T) {
			e := examineAll(judged(c.change), queueOf("q", inState(on(2, 1, 3), stateSoft, 1)))
			told := strings.Join(rows(e), "\n")
			assert.Contains(t, told, c.row)
			require.Equal(t, []string{c.card}, folded(e))
			card := e.Cards()[0]
			assert.Equal(t, []string{c.runbook}, card.Cause.Runbook)
			for _, g := range append(card.Effects, card.Cause) {
				told += "\n" + g.Remedy
			}
			assert.NotRegexp(t, `(?i)silent|\bstart |bring`, told, "every host runs")
		})
	}
}

func TestAStalledHostIsNoLeaderAndNoHome(t *testing.T) {
	st := judged(func(h map[uint64]*tierqv1.Host) {
		sicken(h[1], "stalled", "disk", 2000)
		h[3].Alive, h[3].Health = false, "gone"
	})
	e := examineAll(st)
	e.Queue("", queueOf("q", on(1, 2, 3)), []*tierqv1.Group{{Name: "g", HomeHost: 1}})
	told := strings.Join(rows(e), "\n")
	assert.Contains(t, told, "no leader: bring back a majority of its hosts (silent: host 3; stalled: host 1)")
	assert.Contains(t, told, "its home, host 1, is stalled")
	assert.Equal(t, []string{"fail: The disk of host 1 is stalled +leader +hosts +home-alive"}, folded(e))
}

func TestARestoredGroupWithoutAHomeIsNoFailure(t *testing.T) {
	e := examineAll(judged(func(map[uint64]*tierqv1.Host) {}))
	e.Queue("", queueOf("q", on(1, 2, 3)), []*tierqv1.Group{{Name: "g"}})
	assert.Equal(t, []string{"warn: Group q/g waits for a home"}, folded(e))
	assert.NotContains(t, strings.Join(rows(e), "\n"), "host 0")
}

func TestAMissingComparisonFollowsFromACut(t *testing.T) {
	e := examineAll(judged(func(h map[uint64]*tierqv1.Host) { cutApart(h[1], h[2], 3) }))
	e.Digests(Partition{Queue: "q"}, []*tierqv1.ReplicaDigest{
		{Host: 1, AppliedIndex: 5, Digest: "a"}, {Host: 2, AppliedIndex: 9, Digest: "b"}}, nil)
	assert.Equal(t, []string{"fail: Hosts 1 and 2 do not reach each other +ports +ports +digests"}, folded(e))
}

func TestWaitsUntilTheHostsAgree(t *testing.T) {
	type hosts = map[uint64]*tierqv1.Host
	assert.False(t, Unsettled(judged(func(hosts) {})))
	assert.True(t, Unsettled(judged(func(h hosts) { h[1].Alive = false })))
	assert.False(t, Unsettled(judged(func(h hosts) { h[1].Alive, h[1].Health = false, "gone" })))
	assert.False(t, Unsettled(judged(func(h hosts) { h[1].Alive = false; cutApart(h[1], h[2], 0) })))
	assert.False(t, Unsettled(fleetOf(2)), "an older host tells no health")
}

func TestARepairedHostHasOnlyRetiredReplicas(t *testing.T) {
	e := examineAll(fleetOf(2))
	e.repairs(&tierqv1.ListHostsResponse{
		Hosts:   []*tierqv1.FleetHost{{Id: 2, Replicas: 68, RetiredReplicas: 68}},
		Repairs: []*tierqv1.HostRepair{{Host: 2, State: "done"}},
	})
	assert.Contains(t, rows(e)[1], "has no replica left in use: its 68 replicas are retired")
}
