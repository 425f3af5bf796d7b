//go:build linux && upgrade

package upgrade

import (
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/rig"
)

// TestUpgradeLimits: a fleet with a host of the release refuses limits, priorities, holds, filters, schedules
// and removals, and the Go client notices what that host ignores. Afterwards the release's command cannot erase a limit
// or a filter.
func TestUpgradeLimits(t *testing.T) {
	t.Parallel()
	onlyBelow(t, queue.LevelLimits)
	const group = "$default"
	u := startRelease(t, 2, 1)
	upgraded, older := u.Full()[0], u.Full()[1]
	u.oldCommand("queue", "create", "q")
	u.oldCommand("group", "create", "q", group)
	u.queues = append(u.queues, "q")
	u.swap(upgraded, rig.Program(t))
	old := u.Client(client.Options{Addrs: []string{older.API}})
	u.MoveLeaderAndHome(old, "q", older, older)

	stubs, limits := upgraded.Stubs(), &tierqv1.GroupConfig{Limits: &tierqv1.Limits{MaxInFlightPerKey: 2}}
	create := func() error {
		m := &tierqv1.CreateGroupRequest{Queue: "q", Name: "limited", Config: limits}
		_, err := stubs.Group.CreateGroup(t.Context(), connect.NewRequest(m))
		return err
	}
	publish := func() error {
		m := &tierqv1.PublishRequest{Queue: "q", Messages: []*tierqv1.OutMessage{{Priority: 3}}}
		_, err := stubs.Queue.Publish(t.Context(), connect.NewRequest(m))
		return err
	}
	filter := &tierqv1.GroupConfig{Filter: &tierqv1.Filter{Text: []string{"type=a"}}}
	choose := func() error {
		m := &tierqv1.CreateGroupRequest{Queue: "q", Name: "picky", Config: filter}
		_, err := stubs.Group.CreateGroup(t.Context(), connect.NewRequest(m))
		return err
	}
	yearly := &tierqv1.PutScheduleRequest{Queue: "q", Name: "s", Spec: &tierqv1.ScheduleSpec{Cron: "@yearly"}}
	atUpgraded := u.Client(client.Options{Addrs: []string{upgraded.API}})
	schedule := func() error { _, err := atUpgraded.PutSchedule(t.Context(), yearly); return err }
	refusedUntilUpgraded(t, choose)
	refusedUntilUpgraded(t, schedule)
	refusedUntilUpgraded(t, create)
	refusedUntilUpgraded(t, publish)
	_, err := old.CreateGroup(t.Context(), &tierqv1.CreateGroupRequest{Queue: "q", Name: "ignored", Config: limits})
	require.ErrorContains(t, err, "finish the upgrade")
	_, err = old.CreateGroup(t.Context(), &tierqv1.CreateGroupRequest{Queue: "q", Name: "unpicky", Config: filter})
	require.ErrorContains(t, err, "finish the upgrade")
	_, err = old.Publish(t.Context(), "q", client.Message{Priority: 3})
	require.ErrorContains(t, err, "finish the upgrade")

	ds, err := old.Receive(t.Context(), "q", group, client.ReceiveOptions{Wait: 20 * time.Second, Lease: time.Hour})
	require.NoError(t, err)
	refusedUntilUpgraded(t, func() error {
		m := &tierqv1.ReleaseRequest{Queue: "q", Group: group, Receipts: []string{ds[0].Receipt},
			DelayMs: 1, Forward: true}
		_, err := stubs.Group.Release(t.Context(), connect.NewRequest(m))
		return err
	})
	_, err = old.ReleaseWith(t.Context(), "q", group, client.ReleaseOptions{Delay: time.Hour}, ds[0].Receipt)
	require.ErrorContains(t, err, "finish the upgrade")
	removal := &tierqv1.ActOnMessagesRequest{
		Queue: "q", Act: tierqv1.Act_ACT_REMOVE, Addresses: []uint64{ds[0].Address}, TakeHeld: true,
	}
	for _, home := range []*rig.Host{older, upgraded} {
		u.MoveLeaderAndHome(old, "q", older, home)
		for _, c := range []*client.Client{old, atUpgraded} {
			_, err = c.ActOnMessages(t.Context(), removal)
			require.ErrorContains(t, err, "finish the upgrade")
		}
	}

	u.swap(older, rig.Program(t))
	rig.Eventually(t, rig.ReadyWithin, "the group is created", create)
	rig.Eventually(t, rig.ReadyWithin, "a priority is stored", publish)
	u.oldCommand("group", "configure", "q", "limited", "--max-attempts", "9")
	g, err := u.Group("q", "limited")
	require.NoError(t, err)
	require.EqualValues(t, 9, g.Config.MaxAttempts)
	require.EqualValues(t, 2, g.Config.Limits.GetMaxInFlightPerKey())
	require.NoError(t, choose())
	require.NoError(t, schedule())
	removed, err := atUpgraded.ActOnMessages(t.Context(), removal)
	require.NoError(t, err)
	require.EqualValues(t, 1, removed.Changed)
	u.oldCommand("group", "configure", "q", "picky", "--max-attempts", "9")
	g, err = u.Group("q", "picky")
	require.NoError(t, err)
	require.Equal(t, []string{"type=a"}, g.Config.Filter.Lines())
	u.finish()
}
