package doctor

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// folded returns each card as a line: level, title, the checks of its effects, and the concerns.
func folded(e *Examination) (all []string) {
	for _, c := range e.Cards() {
		words := []string{c.Level + ":", c.Cause.GetTitle()}
		for _, g := range c.Effects {
			words = append(words, "+"+g.Check)
		}
		if c.Queue != nil {
			words = append(words, fmt.Sprint(c.Queue.Name, c.Queue.Concerns))
		}
		all = append(all, strings.Join(strings.Fields(strings.Join(words, " ")), " "))
	}
	return all
}

func examineAll(fleet *tierqv1.FleetStatusResponse, queues ...*tierqv1.Queue) *Examination {
	e := new(Examination)
	e.Fleet(fleet)
	for _, q := range queues {
		e.Queue("", q, nil)
		e.NextLoss("", q)
	}
	return e
}

func asStrict(q *tierqv1.Queue) *tierqv1.Queue {
	q.Options = &tierqv1.QueueOptions{Durability: tierqv1.Durability_DURABILITY_STRICT}
	return q
}

func filled(p *tierqv1.Partition) *tierqv1.Partition {
	p.Full = "9 of 10 messages"
	return p
}

func TestRemedyOfASilentWitness(t *testing.T) {
	witness := examineAll(fleetOf(3)).Cards()[0].Cause
	require.Contains(t, witness.Remedy, "tierq witness")
	require.NotRegexp(t, "full host|tierq serve", witness.Remedy)
	require.Equal(t, []string{"RB-6"}, witness.Runbook)
	require.Regexp(t, "tierq serve.*tierq witness", examineAll(fleetOf(3, 2)).Cards()[0].Cause.Remedy)
}

func TestFindingsFoldUnderSilentHosts(t *testing.T) {
	degraded := func(hosts ...uint64) *tierqv1.Partition { return inState(on(hosts...), stateSoft, 1) }
	leaderless := func() *tierqv1.Queue { return queueOf("q", inState(on(1, 2, 3), stateElecting, 0)) }
	cut, five := fleetOf(2), fleetOf(2, 4)
	cut.Hosts[2].RaftCutFrom = []uint64{1}
	five.Hosts = append(five.Hosts, &tierqv1.Host{Id: 5, Role: "full", Alive: true})
	for name, c := range map[string]struct {
		e    *Examination
		want []string
	}{
		"one host": {examineAll(fleetOf(2), queueOf("q", degraded(1, 2, 3), degraded(1, 2, 3))), []string{
			"warn: Host 2 is silent +quorum +copies +next-loss"}},
		"a strict queue refuses publishes": {
			examineAll(fleetOf(2), asStrict(queueOf("q", inState(on(1, 2, 3), stateReadOnly, 1)))), []string{
				"urgent: Host 2 is silent +quorum +copies +next-loss"}},
		"two hosts of one partition": {examineAll(fleetOf(2, 3), leaderless()), []string{
			"fail: Hosts 2, 3 are silent +leader +quorum +next-loss"}},
		"two hosts that share nothing": {
			examineAll(five, queueOf("a", degraded(1, 2, 3)), queueOf("b", degraded(5, 4, 3))), []string{
				"warn: Host 2 is silent +quorum +copies +next-loss",
				"warn: Host 4 is silent +quorum +copies +next-loss"}},
		"a lagging replica on other hosts": {
			examineAll(fleetOf(2), queueOf("a", degraded(1, 2, 3)), queueOf("b", inState(on(1, 4, 3), stateSoft, 2))),
			[]string{
				"warn: Host 2 is silent +quorum +copies +next-loss",
				"warn: Partition b/0 has a replica that is down or behind"}},
		"a witness takes no copy away": {examineAll(fleetOf(3), queueOf("q", degraded(1, 2, 3))), []string{
			"warn: Host 3 is silent +next-loss",
			"warn: Partition q/0 has a replica that is down or behind",
			"warn: Partition q/0 keeps new messages on one disk"}},
		"a slow disk beside a silent host": {
			examineAll(fleetOf(2), queueOf("q", inState(on(1, 2, 4), stateReadOnly, 2))), []string{
				"urgent: Partition q/0 refuses publishes", "warn: Host 2 is silent +next-loss"}},
		"a cut link takes the majority": {examineAll(cut, leaderless()), []string{
			"fail: Hosts 1 and 3 do not reach each other +ports",
			"fail: Partition q/0 has no leader",
			"warn: Host 2 is silent +next-loss",
			"warn: Partition q/0 is electing a leader"}},
		"a full queue beside a silent host": {examineAll(fleetOf(2), queueOf("q", filled(degraded(1, 2, 3)))), []string{
			"urgent: Queue q is full or nearly full", "warn: Host 2 is silent +quorum +copies +next-loss"}},
		"a strict queue on 2 + 1": {examineAll(fleetOf(), asStrict(queueOf("q", on(1, 2, 3)))), []string{
			"note: Partition q/0 would refuse publishes if a full host stopped"}},
	} {
		assert.Equal(t, c.want, folded(c.e), name)
		count := 0
		for _, card := range c.e.Cards() {
			for _, g := range append(card.Effects, card.Cause) {
				count += int(g.Count)
			}
		}
		assert.Len(t, c.e.Findings(), count, "%s: each finding is on one card", name)
	}
}

func TestOnlyWhatFollowsFromAHostIsUnderIt(t *testing.T) {
	fleet, q := fleetOf(2, 3), queueOf("q", inState(on(1, 2, 3), stateElecting, 0))
	fleet.CatalogLeaderHost = 0
	e := examineAll(fleet)
	e.Hosts(&tierqv1.ListHostsResponse{
		Repairs: []*tierqv1.HostRepair{{Host: 2, State: "scheduled"}, {Host: 4, State: "paused"}},
		Moves: []*tierqv1.ReplicaMove{
			{Queue: "q", FromHost: 2, Why: "silent"}, {Queue: "r", FromHost: 4, Why: "damaged"}},
	})
	e.Standing(Partition{Queue: "q"}, &tierqv1.CheckStatusResponse{Replicas: []*tierqv1.ReplicaStanding{
		{Host: 1, Standing: standingQuarantined}, {Host: 2, Error: "no answer"}}})
	e.Digests(Partition{Queue: "q"}, []*tierqv1.ReplicaDigest{{Host: 1, Digest: "a"}, {Host: 2, Error: "none"}}, nil)
	e.Stalled(func() { e.Check("groups", "q", false, Fail, "not examined") }, q.Partitions...)
	e.Stalled(func() { e.Check("tenants", "", false, Warn, "not listed") })
	e.Stalled(func() { e.Check("standing", "r", false, Warn, "refused") }, on(1, 4, 3))
	e.Mute(4, "it is busy")
	require.Equal(t, []string{
		"fail: Hosts 2, 3 are silent +catalog +groups +repair +replicas +digests +tenants",
		"fail: A quarantined replica of q/0 waits for you",
		"warn: The repair of host 4 is paused",
		"warn: A replica is being replaced",
		"warn: The check standing did not pass",
		"warn: Host 4 runs, but gives no report",
	}, folded(e))
	require.Equal(t, []string{"RB-3", "RB-6", "RB-9"}, e.Cards()[0].Cause.Runbook)
}

func TestFindingsFoldUnderAFullQueue(t *testing.T) {
	e := examineAll(fleetOf())
	parkedFor := func(queue string) []*tierqv1.Group {
		parked := &tierqv1.ParkedExport{Name: codeQueueFull, DeadLetterQueue: queue}
		return []*tierqv1.Group{{Name: "g", HomeHost: 1, Parked: parked}}
	}
	e.Queue("shop", queueOf("source", on(1, 2, 3)), parkedFor("q"))
	e.Queue("other", queueOf("namesake", on(1, 2, 3)), parkedFor("q"))
	q := queueOf("q", filled(on(1, 2, 3)), filled(on(1, 2, 3)))
	q.Options = &tierqv1.QueueOptions{MaxBytes: 10}
	q.Partitions[0].ScheduleFault = "schedule s has been refused for 1m0s with QUEUE_FULL: no room"
	q.Partitions[1].ScheduleFault = "schedule t is ahead of the clock"
	e.Queue("shop", q, []*tierqv1.Group{
		{Name: "workers", HomeHost: 1, Acked: 1}, {Name: defaultGroup, HomeHost: 1, Unfinished: 9}})
	e.Concerns(q, &tierqv1.QueueStats{Tenant: "shop", Name: "q", Concerns: []string{"full", "no-consumer"}})
	require.Equal(t, []string{
		"urgent: Queue q is full or nearly full +unused-group +schedules +dead-letters q[no-consumer]",
		"warn: A schedule of q/1 does not fire",
		"warn: The dead letters of group namesake/g cannot move to their dead-letter queue",
	}, folded(e))
	require.Contains(t, e.Cards()[0].Cause.Remedy, "`tierq queue configure q --max-bytes 20 --tenant shop`")
}

func TestCardsAreBoundedAndTheWorstComeFirst(t *testing.T) {
	e := examineAll(fleetOf(4))
	concerned := func(name string, p *tierqv1.Partition, concerns ...string) {
		q := queueOf(name, p)
		e.Queue("", q, nil)
		e.Concerns(q, &tierqv1.QueueStats{Name: name, Concerns: concerns})
	}
	concerned("rests", on(1, 2, 3), "paused")
	for i := range 7 {
		concerned(fmt.Sprint("f", i), filled(on(1, 2, 3)), "full")
		concerned(fmt.Sprint("d", 7-i), on(1, 2, 3), "dead")
	}
	concerned("told", inState(on(1, 2, 3), stateReadOnly, 2), "read-only")
	concerned("disk", on(1, 2, 3), "read-only", "paused")
	want := []string{"urgent: Partition told/0 refuses publishes"}
	for i := range maxFullQueues {
		want = append(want, fmt.Sprintf("urgent: Queue f%d is full or nearly full", i))
	}
	require.Equal(t, append(want,
		"urgent: 2 partitions are full or nearly full", "urgent: disk[read-only paused]", "warn: Host 4 is silent",
		"warn: d1[dead]", "warn: d2[dead]", "warn: d3[dead]", "warn: d4[dead]"), folded(e))
}

func TestCardsOfManyQueues(t *testing.T) {
	s := surveyOf(1200, true)
	s.queues[1100] = queueOf("late", inState(on(1, 4, 3), stateSoft, 2))
	brief := s.examine(true)
	require.Equal(t, []string{
		"warn: Host 2 is silent +quorum +copies +next-loss",
		"warn: Partition acme/late/0 has a replica that is down or behind",
	}, folded(brief))
	require.Equal(t, "1,199 partitions keep new messages on one disk", brief.Cards()[0].Effects[1].Title)
	require.EqualExportedValues(t, s.examine(false).Cards(), brief.Cards(), "Brief changes no card")

	e := examineAll(fleetOf(2))
	e.Cold(&tierqv1.OverviewResponse{Findings: brief.Groups()[1:], Cards: brief.Cards()})
	require.Equal(t, []string{
		"warn: Host 2 is silent +quorum +copies +next-loss",
		"warn: Partition acme/late/0 has a replica that is down or behind (cold)",
	}, folded(e))
	e = examineAll(fleetOf(2))
	e.Cold(&tierqv1.OverviewResponse{Findings: brief.Groups()[1:]})
	require.Len(t, folded(e), 4, "an older host makes no cards")
}
