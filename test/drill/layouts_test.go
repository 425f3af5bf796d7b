//go:build linux

package drill

import (
	"fmt"
	"os"
	"slices"
	"strings"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/advised"
	"github.com/tierq/tierq/test/internal/rig"
)

// drillLayouts is RB-20, there and back, with a strict queue. Each new host shares the domain of the host that leaves.
func drillLayouts(d *drilling) {
	d.use(rig.NewFleet(d.t, 2, 1))
	l := d.load("rb-20", &tierqv1.QueueOptions{Durability: tierqv1.Durability_DURABILITY_STRICT})
	replace := func(leaves *rig.Host, role, block string) {
		d.at(leaves)
		d.do("look")
		h := d.newHost(role)
		file := strings.Replace(d.f.YAML(h), fmt.Sprintf("domain: d%d", h.ID), fmt.Sprintf("domain: d%d", leaves.ID), 1)
		require.NoError(d.t, os.WriteFile(h.Config, []byte(file), 0o600))
		require.Equal(d.t, rig.ExitRefused, leaves.EndedBy(func() { d.do(block) }), "its exit status")
		leaves.Gone = true
		d.use(d.f)
		d.do("over")
		l.goesOn()
	}
	replace(d.f.Witness(), "full", "three")
	first := d.f.Host(1)
	d.say("kill -9 of host 1: the strict queue goes on")
	first.Kill()
	l.goesOn()
	first.Restart()
	replace(first, "witness", "back")
	l.finish()
}

// drillRepair is RB-21: the leader's host dies, and its repair is paused, goes on, and ends with the host's return.
func drillRepair(d *drilling) {
	d.use(rig.StartConfigured(d.t, 3, "repair_after: 15s\n"))
	l := d.load("rb-21", nil)
	spare := d.newHost("full")
	for _, line := range []string{"token --file $TOKEN_FILE", "join --config $NEW_CONFIG --token-file $TOKEN_FILE"} {
		require.Zero(d.t, d.shell("tierq host "+line).Exit, line)
	}
	spare.Restart()
	d.use(d.f)
	dead := d.f.LeaderHost("rb-21")
	d.at(dead)
	dead.Kill()
	d.do("look")
	d.do("pause")
	l.goesOn()
	d.do("resume")
	listed, err := d.f.Client(client.Options{}).ListHosts(d.t.Context())
	require.NoError(d.t, err)
	repaired := listed.Hosts[dead.ID-1]
	require.Equal(d.t, repaired.Replicas, repaired.RetiredReplicas, "a repaired host has only retired replicas")
	require.Contains(d.t, d.shell("tierq doctor").Stdout, fmt.Sprintf("its %d replicas are retired", repaired.Replicas))
	l.goesOn()
	d.do("start")
	d.do("over")
	q, err := d.f.Describe("rb-21")
	require.NoError(d.t, err)
	for _, h := range d.f.Hosts { // The checks at the end ask the hosts that have a replica.
		h.Gone = !slices.ContainsFunc(q.Partitions[0].Replicas, func(r *tierqv1.Replica) bool { return r.Host == h.ID })
	}
	l.finish()
}

// reshape freezes the host that gets the new replicas of a change of layout, while the change is half done.
func (o *outage) reshape() {
	change := func(flags string) {
		for _, story := range o.stories {
			if story.name != "declared" { // That story names its queue's layout.
				o.must("tierq queue configure old-" + story.name + " --no-wait " + flags)
			}
		}
	}
	await := func() {
		rig.Eventually(o.t, 2*rig.ReadyWithin, "the change has ended", rig.Sparingly(func() error {
			res, err := o.client.ChangeFleetLayout(o.t.Context(), nil)
			if err == nil && res.PartitionsLeft > 0 {
				err = fmt.Errorf("%v", res)
			}
			return err
		}))
	}
	added, flags := o.newHost("full"), "--replicas 3"
	o.must("tierq host token --file $TOKEN_FILE && tierq host join --config $NEW_CONFIG --token-file $TOKEN_FILE")
	added.Restart()
	if o.bad.Role == "witness" {
		change(flags)
		await()
		flags = "--replicas 2 --witnesses 1"
	} else {
		o.bad = added
		o.at(added)
	}
	o.must("tierq queue configure old-" + o.stories[0].name + " " + flags)
	o.bad.Pause() // The fleet notices within a second, and has begun moves to the host by then.
	change(flags)
	o.point("half of a change of layout", true)
	o.bad.Resume()
	await()
}

// repair runs the table while a dead host's repair is paused half way, or blocked for lack of a spare host.
func (o *outage) repair() {
	o.bad.Kill()
	rig.Eventually(o.t, rig.ReadyWithin, "the repair is due", func() error {
		l, err := o.client.ListHosts(o.t.Context())
		if err == nil && (len(l.Repairs) == 0 || l.Repairs[0].State == "scheduled") {
			err = rig.ErrNotYet
		}
		return err
	})
	if len(o.f.Hosts) > 3 {
		o.must("tierq host pause-repair $HOST --for 1h")
	}
	o.point("half of a repair", true)
	o.must("tierq host pause-repair $HOST --cancel")
	o.bad.Start()
}

func adviseOnLayoutsAndRepairs(a *advising) {
	f := rig.LayFleet(a.t, 4, 1)
	f.Host(1).Configure("repair_after: 10s\n")
	f.StartAll()
	a.start(f)
	a.blind = true // The state that advice may change has no layouts and pauses; the checks below look at those.
	pair := "tierq queue create $Q --replicas 2 --witnesses 1"
	a.refusal(pair, "QueueRefusal: queue configure * --replicas")
	a.do(`echo "tenants: [{name: $T, queues: [{name: orders, replicas: 3}]}]" > queues.yaml`)
	a.looks(a.do("tierq apply -f queues.yaml"), "layoutDifferences: queue describe")
	a.do("tierq queue configure $Q --replicas 3")

	a.do("tierq queue create $T/pair --replicas 2 --witnesses 1")
	f.Witness().Kill()
	a.until("tierq host list", `(?m)^5 .* blocked\b`) // No other witness can take the vote.
	require.Contains(a.t, a.looks(a.console("cannot all be repaired"), "repairBlocked: host list"), "blocked")
	a.do("tierq queue configure $T/pair --replicas 3")
	a.do("tierq queue configure $Q --replicas 2 --no-wait")
	require.Contains(a.t, a.looks(a.console("changing their layout"), "layoutChanging: queue configure"), "blocked")
	a.do("tierq queue configure $Q --cancel")
	a.mends(a.console("no replica left"), "repairDone: host remove")
	a.at(f.Witness())
	for _, section := range []string{"RB-20", "RB-21"} { // The removal may be repeated.
		a.mends(advised.RunbookSentences(a.t)[section], section+": host remove")
	}
	f.Witness().Gone = true

	f.Host(4).Kill()
	a.mends(a.console("will rebuild the replicas"), "repairDue: host pause-repair")
	a.mends(a.console("is paused"), "repairPaused: host pause-repair")
	a.until("tierq host list", `(?m)^4 .* done\b`)
	f.Host(4).Restart()
	a.cured("(hosts|repair|layout)")
}
