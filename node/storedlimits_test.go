package node

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/testtier"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/client"
)

// spendAndHold leaves a message of a key that has used its rate, and two of a key on hold that has a token left.
func spendAndHold(f *faultFleet, period time.Duration) {
	c := f.clientOf(testTenant)
	rate := client.Rate{Count: 1, Period: period, Burst: 2}
	require.NoError(f, c.EnsureGroup(f.ctx, "q", "g", client.GroupSpec{RatePerKey: rate}))
	for i, key := range []string{"spent", "spent", "held", "held", "spent"} {
		f.send("q", queue.Seq(i+1), queue.Message{Key: []byte(key)})
	}
	require.Equal(f, []string{"message 1", "message 2"}, []string{f.take("q"), f.take("q")})
	ds, err := c.Receive(f.ctx, "q", "g", client.ReceiveOptions{Max: 1})
	require.NoError(f, err)
	_, err = c.ReleaseWith(f.ctx, "q", "g", client.ReleaseOptions{Delay: period, Hold: client.ScopeKey}, ds[0].Receipt)
	require.NoError(f, err)
}

func requireOnlyANewKeyComes(f *faultFleet, queueName string) {
	_, err := f.clientOf(testTenant).Publish(f.ctx, queueName, client.Message{Key: []byte("new"), Body: []byte("new")})
	require.NoError(f, err)
	require.Equal(f, "new", f.take(queueName))
}

func TestStoredLimits(t *testing.T) {
	testtier.Integration(t, "a second or more of CPU")
	run := coldCases(t)
	home := func(f *faultFleet) int { return f.indexOf(f.describeAt(f.nodes[0], "q").Groups[0].HomeHost) }

	run("cooling", withWitness, func(f *faultFleet) {
		spendAndHold(f, time.Hour)
		f.cools()
		requireOnlyANewKeyComes(f, "q")
	})
	run("crash", threeFull, func(f *faultFleet) {
		spendAndHold(f, time.Hour)
		f.stop(home(f))
		requireOnlyANewKeyComes(f, "q")
	})
	run("restore", withWitness, func(f *faultFleet) {
		spendAndHold(f, time.Hour)
		dir, _ := f.saveAll("")
		f.restoreAs(dir, "q", "copy")
		requireOnlyANewKeyComes(f, "copy")
	})
	run("a waiting consumer causes no wakes", withWitness, func(f *faultFleet) {
		spendAndHold(f, time.Minute)
		f.eventually("all replicas have started", func() bool {
			return !slices.ContainsFunc(f.running(), func(n *Node) bool { return n.raft.Cold().Stats().Woken == 0 })
		})
		before, began := f.wakes(), time.Now()
		for ds := []*client.Delivery(nil); len(ds) == 0; {
			var err error
			ds, err = f.clientOf(testTenant).Receive(f.ctx, "q", "g", client.ReceiveOptions{})
			require.NoError(f, err)
		}
		require.Greater(f, time.Since(began), 50*time.Second)
		require.Equal(f, before, f.wakes())
	})
	run("a cold partition removes what has run out", withWitness, func(f *faultFleet) {
		c := f.clientOf(testTenant)
		rate := client.Rate{Count: 60, Period: time.Minute}
		require.NoError(f, c.EnsureGroup(f.ctx, "q", "g", client.GroupSpec{RatePerKey: rate}))
		f.send("q", 1, queue.Message{Key: []byte("once")})
		f.take("q")
		f.cools()
		note, _ := f.nodes[0].raft.Cold().Note(f.shard)
		require.Eventually(f, func() bool {
			return !slices.ContainsFunc(f.full(), func(n *Node) bool {
				later, cold := n.raft.Cold().Note(f.shard)
				return !cold || later.OverheadBytes != note.OverheadBytes-64
			})
		}, 3*time.Minute, time.Second)
	})
}
