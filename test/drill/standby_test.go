//go:build linux

package drill

import (
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"sync"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/account"
	"github.com/tierq/tierq/test/internal/rig"
)

// drillStandbyBehind is RB-29 while the first region runs: a queue has no replica on the standby, and then the standby
// is down.
func drillStandbyBehind(d *drilling) {
	d.use(rig.NewFleet(d.t, 3, 1))
	c := d.f.Client(client.Options{})
	l := d.keepIn(c, "rb-29", 50)
	q, err := d.f.Describe(l.queue)
	require.NoError(d.t, err)
	standby := d.f.Full()[slices.IndexFunc(d.f.Full(), func(h *rig.Host) bool {
		return !slices.ContainsFunc(q.Partitions[0].Replicas, func(r *tierqv1.Replica) bool { return r.Host == h.ID })
	})]
	near := d.f.Other(standby)
	d.at(standby)
	require.NoError(d.t, c.SetStandby(d.t.Context(), standby.ID, true))
	d.awaitMetric(near, "tierq_standby_uncovered_partitions 1")
	require.Contains(d.t, d.do("look"), "without a replica on a standby: 1, for example in default/rb-29")
	d.do("cover")
	d.do("over")

	d.say("kill -9 of host %d, the standby", standby.ID)
	standby.Kill()
	const later = 20
	var answers sync.WaitGroup
	for id := range uint64(later) {
		account.PublishOne(c, l.a, l.queue, 100+id, fmt.Appendf(nil, "later %d", id), &answers)
		answers.Wait()
	}
	rig.Eventually(d.t, rig.ReadyWithin, "the standby is 10 s behind", func() error {
		if near.Series("tierq_standby_lag_seconds") < 10 {
			return rig.ErrNotYet
		}
		return nil
	})
	require.GreaterOrEqual(d.t, near.Series("tierq_standby_lag_entries"), float64(later))
	require.Regexp(d.t, `would cost the writes of the last \d+s; log entries that this standby lacks: \d\d`,
		d.do("look"))
	d.do("start")
	d.do("over")
	d.awaitMetric(near, fmt.Sprintf("tierq_standby_lag_entries{standby=\"%d\"} 0", standby.ID))
	l.consumeAll(d.f)
}

// drillRegionLost is RB-29 when both near hosts are gone with their disks. The new fleet delivers exactly the messages
// that the standby had: none that was acked before, and none that came after the standby's link broke.
func drillRegionLost(d *drilling) {
	d.use(rig.NewFleet(d.t, 3, 0))
	old, standby := d.f, d.f.Host(3)
	c := old.Client(client.Options{})
	require.NoError(d.t, c.SetStandby(d.t.Context(), standby.ID, true))
	const queue, acked, kept, lost = "rb-29", 30, 200, 50
	old.CreateQueue(c, queue, nil)
	old.CreateGroup(c, &tierqv1.CreateGroupRequest{Queue: queue, Name: "workers",
		Config: &tierqv1.GroupConfig{LeaseMs: drillLease}})
	d.set("QUEUE", queue)
	d.publishCounted(c, queue, acked).consumeAll(old)
	old.AwaitFinished(queue, "workers", rig.ReadyWithin)
	l := d.publishCounted(c, queue, kept)
	wide := d.createWideQueues(c)
	old.AwaitConverged(queue)
	rig.Eventually(d.t, rig.ReadyWithin, "the standby has everything", func() error {
		hosts, err := c.ListHosts(d.t.Context())
		if lags := hosts.GetStandby().GetHosts(); err == nil && (len(lags) == 0 || lags[0].PartitionsBehind > 0) {
			return fmt.Errorf("%v", lags)
		}
		return err
	})
	d.say("host %d, the standby, gets nothing more", standby.ID)
	standby.Stop()
	l.publishUncounted(lost)
	d.wipe(old.Host(1))
	d.wipe(old.Host(2))
	standby.Start()
	d.at(standby)
	d.do("confirm")
	d.do("stop")
	d.set("BACKUP", filepath.Join(d.t.TempDir(), "recovered"))
	printed := d.do("plan")
	number := regexp.MustCompile(`--accept (\d+)`).FindStringSubmatch(printed)
	require.NotNil(d.t, number, printed)
	d.set("NUMBER", number[1])
	d.do("take")

	f := rig.LayFleet(d.t, 3, 0)
	d.use(f)
	d.set("CONFIG", f.Host(1).Config)
	d.set("NEW_CONFIG", f.Host(2).Config)
	d.set("STANDBY_CONFIG", f.Host(3).Config)
	d.set("STANDBY", strconv.FormatUint(f.Host(3).ID, 10))
	d.do("new-fleet")
	d.do("over")
	l.consumeAll(f)
	f.AwaitFinished(queue, "workers", rig.ReadyWithin)
	digests, err := f.Digests(queue)
	require.NoError(d.t, err)
	require.Len(d.t, digests, 3, "the queue has all its replicas again")
	for _, w := range wide {
		w.consumeAll(f)
	}
}

// publishCounted publishes n messages with an account of their own.
func (d *drilling) publishCounted(c *client.Client, queue string, n uint64) *traffic {
	l := &traffic{d: d, queue: queue, a: account.New(), stopPublisher: func() {}}
	var answers sync.WaitGroup
	for id := range n {
		account.PublishOne(c, l.a, queue, id+1, fmt.Appendf(nil, "%d of %d", id, n), &answers)
	}
	answers.Wait()
	published, _ := l.a.Counts()
	require.EqualValues(d.t, n, published)
	return l
}

// createWideQueues makes queues with messages: 8 partitions in all, or 1,024 in a heavy run.
func (d *drilling) createWideQueues(c *client.Client) (all []*traffic) {
	partitions := uint32(rig.Size(4, 64))
	for i := range rig.Size(2, 16) {
		name := fmt.Sprint("wide-", i)
		_, err := c.CreateQueue(d.t.Context(), &tierqv1.CreateQueueRequest{Name: name, Partitions: partitions})
		require.NoError(d.t, err)
		d.f.CreateGroup(c, &tierqv1.CreateGroupRequest{Queue: name, Name: "workers"})
		all = append(all, d.publishCounted(c, name, 2*uint64(partitions)))
	}
	return all
}

// adviseOnStandbys marks a host that holds nothing, fills it, and then stops it.
func adviseOnStandbys(a *advising) {
	f := rig.NewFleet(a.t, 4, 0)
	a.start(f)
	a.blind = true // The state that advice may change has no standbys; the checks below look at those.
	holders := a.do("tierq queue describe $Q --json")
	standby := f.Hosts[slices.IndexFunc(f.Hosts, func(h *rig.Host) bool {
		return !regexp.MustCompile(fmt.Sprintf(`"host": ?"?%d\b`, h.ID)).MatchString(holders)
	})]
	a.at(standby)
	a.do("tierq host standby $HOST")
	require.Regexp(a.t, fmt.Sprintf(`(?m)^%d\s.*\syes$`, standby.ID), a.do("tierq status"))
	a.mends(a.console("no replica on a standby"), "standbyUncovered: rebalance")
	a.cured("standby")
	a.until("tierq doctor", `standby host \d is \d+s behind`)

	standby.Kill()
	a.until("tierq send $Q m", "")
	require.Regexp(a.t, fmt.Sprintf(`(?m)^%d\s.*\syes\s+\d\d\s+[1-9]\d*$`, standby.ID),
		a.looks(a.console("is behind"), "standbyBehind: host list"))
	standby.Restart()
	a.cured("standby")
	a.do("tierq group create $Q moved")
	a.refusal("tierq group move $Q moved $HOST", "refuseStandby: host standby")
}
