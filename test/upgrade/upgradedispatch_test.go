//go:build linux && upgrade

package upgrade

import (
	"testing"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/test/internal/rig"
)

// TestUpgradeDispatch: a fleet with a host of the release refuses what needs format level 6. The same calls pass as
// soon as the last full host is upgraded.
func TestUpgradeDispatch(t *testing.T) {
	t.Parallel()
	onlyFromTheFirstRelease(t)
	u := startRelease(t, 2, 1)
	upgraded, older := u.Full()[0], u.Full()[1]
	u.oldCommand("queue", "create", "q", "--partitions", "2")
	u.queues = append(u.queues, "q")
	u.swap(upgraded, rig.Program(t))

	groups := tierqv1connect.NewGroupServiceClient(u.PlainHTTP(), "http://"+upgraded.API)
	queues := tierqv1connect.NewQueueServiceClient(u.PlainHTTP(), "http://"+upgraded.API)
	create := func() error {
		m := &tierqv1.CreateGroupRequest{Queue: "q", Name: "g", Config: &tierqv1.GroupConfig{Fair: true}}
		_, err := groups.CreateGroup(t.Context(), connect.NewRequest(m))
		return err
	}
	publish := func(partition uint32) error {
		large := &tierqv1.OutMessage{Headers: []*tierqv1.Header{{Name: "h", Value: make([]byte, queue.MaxHeaderBytes)}}}
		m := &tierqv1.PublishRequest{Queue: "q", Partition: &partition, Messages: []*tierqv1.OutMessage{large}}
		_, err := queues.Publish(t.Context(), connect.NewRequest(m))
		return err
	}
	refusedUntilUpgraded(t, create)
	for partition := range uint32(2) {
		refusedUntilUpgraded(t, func() error { return publish(partition) })
	}
	_, err := u.Client(client.Options{Addrs: []string{older.API}}).CreateGroup(t.Context(),
		&tierqv1.CreateGroupRequest{Queue: "q", Name: "ignored", Config: &tierqv1.GroupConfig{Fair: true}})
	require.ErrorContains(t, err, "finish the upgrade")
	u.reaches(u.release.level)

	u.swap(older, rig.Program(t))
	rig.Eventually(t, rig.ReadyWithin, "the group is created", create)
	rig.Eventually(t, rig.ReadyWithin, "large headers are stored", func() error { return publish(0) })
	u.finish()
}

// refusedUntilUpgraded repeats a call while an election after a restart is in its way, and then demands the refusal.
func refusedUntilUpgraded(t *testing.T, call func() error) {
	t.Helper()
	var err error
	rig.Eventually(t, rig.ReadyWithin, "the call is decided", func() error {
		err = call()
		if d := tierqv1.DetailOf(err); d != nil && d.Err().Code.Info().Class == code.ClassTransient {
			return err
		}
		return nil
	})
	require.ErrorContains(t, err, "finish the upgrade")
}
