//go:build linux && integration

package fault

import (
	"flag"
	"fmt"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/rig"
)

var letters = flag.Int("letters", 0, "letters of TestFaultRedrive, over a kill and a freeze of each host")

// TestFaultRedrive: the host that drives a redrive is killed, or with -letters each host in turn. Every letter comes
// back exactly once, and to its own group alone. A tenth of the letters lie in the group, and the rest in the
// dead-letter queue.
func TestFaultRedrive(t *testing.T) {
	rig.NeedsProcesses(t)
	t.Parallel()
	t.Run("kill", func(t *testing.T) { redriveOver(t, (*rig.Host).Kill, (*rig.Host).Start) })
	if *letters > 0 {
		t.Run("freeze", func(t *testing.T) { redriveOver(t, (*rig.Host).Pause, (*rig.Host).Resume) })
	}
}

func redriveOver(t *testing.T, fail, mend func(*rig.Host)) {
	total, seconds := 600, 3
	if *letters > 0 {
		total, seconds = *letters, 15
	}
	f := rig.NewTenantFleet(t, 3, 0)
	c := f.Client(client.Options{})
	tierq := func(args ...string) string { return f.Command(f.Hosts[0], append(args, "--tenant", f.Tenant)...) }
	for _, line := range [][]string{
		{"queue", "create", "q", "--partitions", "3", "--dedup-window", "1ms"},
		{"queue", "create", "dead", "--partitions", "2"},
		{"group", "create", "q", "w"},
		{"group", "create", "q", "second"},
	} {
		tierq(line...)
	}
	bury := func(from, to int) {
		var messages []client.Message
		for i := from; i < to; i++ {
			messages = append(messages, client.Message{Body: []byte(strconv.Itoa(i)), Key: fmt.Append(nil, i%50)})
		}
		_, err := c.Publish(t.Context(), "q", messages...)
		require.NoError(t, err)
		settleAll(t, c, "w", len(messages), "no")
		settleAll(t, c, "second", len(messages), "")
	}
	bury(0, total/10)
	tierq("group", "configure", "q", "w", "--dead-letter-queue", "dead")
	bury(total/10, total)
	rig.Eventually(t, rig.ReadyWithin, "the letters have moved", func() error {
		if g, err := f.Group("q", "w"); err != nil || g.GetExports() > 0 {
			return fmt.Errorf("%d are on their way: %v", g.GetExports(), err)
		}
		return nil
	})

	began := time.Now()
	r, err := c.StartRedrive(t.Context(),
		&tierqv1.StartRedriveRequest{Queue: "q", Group: "w", RatePerSecond: uint32(total / seconds)})
	require.NoError(t, err)
	awaitMore := func(than uint64) {
		rig.Eventually(t, time.Minute, "the redrive goes on", func() error {
			list, err := c.ListRedrives(t.Context(), "q", r.GetId())
			if err == nil {
				r = list[0]
			}
			if r.GetRedriven() <= than || err != nil {
				return fmt.Errorf("%v: %v", r, err)
			}
			return nil
		})
	}
	awaitMore(0)
	for _, h := range f.Hosts {
		status, err := c.FleetStatus(t.Context())
		require.NoError(t, err)
		if *letters == 0 && h.ID != status.GetCatalogLeaderHost() {
			continue
		}
		require.Equal(t, tierqv1.RedriveState_REDRIVE_STATE_RUNNING, r.GetState())
		t.Logf("host %d fails at %d of %d; host %d drives", h.ID, r.GetRedriven(), total, status.GetCatalogLeaderHost())
		fail(h)
		awaitMore(r.GetRedriven())
		mend(h)
		if h.AwaitReady(); *letters == 0 {
			break
		}
	}
	out := tierq("dead", "status", "q", fmt.Sprint(r.GetId()), "--follow")
	require.Regexp(t, fmt.Sprintf(` completed +%d +0 +%[1]d `, total), out)
	t.Logf("%d letters in %v", total, time.Since(began))

	for group, want := range map[string]int{"w": total, "second": 0} {
		g, err := f.Group("q", group)
		require.NoError(t, err)
		require.Equal(t, []uint64{uint64(want), 0}, []uint64{g.GetUnfinished(), g.GetDead()}, group)
	}
	require.Len(t, settleAll(t, c, "w", total, ""), total, "different bodies")
	require.Equal(t, "MATCHED\n0\n", tierq("dead", "redrive", "q", "--group", "w", "--all", "--dry-run"))
	f.AwaitConverged("q")
	f.AwaitConverged("dead")
}

// settleAll rejects n messages of a group of q, or acks them without a reason. It returns their bodies.
func settleAll(t *testing.T, c *client.Client, group string, n int, reason string) map[string]bool {
	bodies := map[string]bool{}
	for n > 0 {
		got, err := c.Receive(t.Context(), "q", group, client.ReceiveOptions{Max: 1000, Wait: 20 * time.Second})
		require.NoError(t, err)
		require.NotEmpty(t, got, "%d messages of %s are missing", n, group)
		var receipts []string
		for _, d := range got {
			receipts, bodies[string(d.Body)] = append(receipts, d.Receipt), true
		}
		if n -= len(got); reason == "" {
			_, err = c.Ack(t.Context(), "q", group, receipts...)
		} else {
			_, err = c.Reject(t.Context(), "q", group, reason, receipts...)
		}
		require.NoError(t, err)
	}
	return bodies
}

// Letters gather in their group just when the dead-letter queue has no quorum, so a redrive must take them then.
func TestFaultRedriveWithoutTheDeadLetterQueue(t *testing.T) {
	rig.NeedsProcesses(t)
	t.Parallel()
	f := rig.NewFleet(t, 5, 0)
	c := f.Client(client.Options{})
	hosts := map[string][]uint64{}
	for _, name := range []string{"q", "dead"} {
		f.Command(f.Host(1), "queue", "create", name)
		q, err := f.Describe(name)
		require.NoError(t, err)
		for _, r := range q.Partitions[0].Replicas {
			hosts[name] = append(hosts[name], r.Host)
		}
	}
	ofSource := func(host uint64) int { return slices.Index(hosts["q"], host) }
	slices.SortFunc(hosts["dead"], func(a, b uint64) int { return ofSource(a) - ofSource(b) })
	lost := hosts["dead"][:2]
	require.Negative(t, ofSource(lost[0]), "the queues have the same hosts")
	at := f.Host(hosts["q"][slices.IndexFunc(hosts["q"], func(h uint64) bool { return h != lost[1] })])
	f.Command(at, "group", "create", "q", "w")
	f.Command(at, "send", "q", "m")
	settleAll(t, c, "w", 1, "no")
	f.Command(at, "group", "configure", "q", "w", "--dead-letter-queue", "dead")
	f.Host(lost[0]).Kill()
	f.Host(lost[1]).Kill()
	var r rig.Outcome
	rig.Eventually(t, rig.ReadyWithin, "the letter is redriven", func() error {
		r = rig.CLI(t, time.Minute, nil, "dead", "redrive", "q", "--group", "w", "--all", "--timeout", "3s",
			"--addr", at.API)
		if r.Exit != 0 {
			return fmt.Errorf("exit %d: %s%s", r.Exit, r.Stdout, r.Stderr)
		}
		return nil
	})
	require.Contains(t, r.Stderr, "dead-letter queue dead are left out")
	settleAll(t, c, "w", 1, "")
}
