//go:build linux && integration

package fault

import (
	"context"
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/test/internal/account"
	"github.com/tierq/tierq/test/internal/rig"
)

// settleKinds are the five things that a consumer does with a receipt.
var settleKinds = []string{"ack", "nack", "release", "reject", "extend"}

// requireRefused settles with a receipt in every way: each must be refused with the code, and change nothing.
func requireRefused(t *testing.T, f *rig.Fleet, h *rig.Host, queue, group, receipt string, want code.Code) {
	t.Helper()
	before := frozenState(f, queue)
	for _, kind := range settleKinds {
		res, err := h.Settle(kind, queue, group, receipt)
		require.NoError(t, err, kind)
		require.Equal(t, want, code.Code(res.Code), "%s: %s %s", kind, res.Name, res.Text)
		require.Equal(t, tierqv1.Effect_EFFECT_NONE, res.Effect, kind)
		require.NotEmpty(t, res.Text, kind)
	}
	require.Equal(t, before, frozenState(f, queue), "nothing may have changed")
}

// frozen is everything about a queue that a refused call must leave as it is.
type frozen struct {
	Digest  string
	Applied uint64
	Groups  []rig.GroupStats
}

func frozenState(f *rig.Fleet, queue string) frozen {
	f.T.Helper()
	d := f.AwaitConverged(queue)
	s, err := f.LeaderHost(queue).Stats(queue)
	if err != nil {
		f.T.Fatal(err)
	}
	return frozen{d.Digest, d.AppliedIndex, s.Partitions[0].Groups}
}

// TestFaultReceipts: a receipt of a recorded lease is good at every later home: after a planned move, after its home's host
// was killed, and after it was restarted. One of a lease that was not recorded, from before its group was deleted and
// created again, or from before its lease ran out and somebody else got the message, is refused and changes nothing.
func TestFaultReceipts(t *testing.T) {
	rig.NeedsProcesses(t)
	t.Parallel()
	rig.NewRand(t)
	f := rig.NewTenantFleet(t, 2, 1)
	c := f.Client(client.Options{})
	f.CreateQueue(c, "receipts", nil)
	_, err := c.Publish(context.Background(), "receipts", client.Message{Body: []byte("the only one")})
	require.NoError(t, err)
	one, two := f.Full()[0], f.Full()[1]
	// No group records by itself: what is recorded here is so because it was extended, or moved.
	const never = 3600_000
	group := func(name string, home *rig.Host) {
		f.CreateGroup(c, &tierqv1.CreateGroupRequest{Queue: "receipts", Name: name, HomeHost: home.ID,
			Config: &tierqv1.GroupConfig{
				DelaysMs: []uint64{1}, RecordAfterMs: never,
			}})
	}
	take := func(h *rig.Host, group string, lease time.Duration) *tierqv1.Message {
		var m *tierqv1.Message
		rig.Eventually(t, 2*rig.CallTime, fmt.Sprintf("group %s delivers at host %d", group, h.ID), func() (err error) {
			m, err = h.Receive("receipts", group, lease)
			return err
		})
		require.Equal(t, "the only one", string(m.Body))
		return m
	}
	settle := func(h *rig.Host, kind, group, receipt string) {
		t.Helper()
		rig.Eventually(t, rig.ReadyWithin, fmt.Sprintf("%s at host %d", kind, h.ID), func() error {
			res, err := h.Settle(kind, "receipts", group, receipt)
			if err == nil && res.Code != 0 {
				err = fmt.Errorf("%s: %s", res.Name, res.Text)
			}
			return err
		})
	}
	finish := func(h *rig.Host, group, receipt string) {
		t.Helper()
		settle(h, "ack", group, receipt)
		f.AwaitFinished("receipts", group, rig.CallTime)
	}

	group("holds", one) // it finishes nothing, so that the message is not reclaimed when the others have

	t.Run("from before a planned move", func(t *testing.T) {
		group("moved", one)
		held := take(one, "moved", 0)
		_, err := c.MoveGroup(context.Background(), "receipts", "moved", two.ID)
		require.NoError(t, err)
		_, err = one.Settle("ack", "receipts", "moved", held.Receipt)
		require.Equal(t, code.NotOwner, rig.CodeOf(err), "%v", err)
		require.Equal(t, two.API, rig.DetailOf(err).HomeApi)
		_, err = two.Receive("receipts", "moved", 0)
		require.ErrorIs(t, err, rig.ErrNotYet, "a planned move redelivers nothing")
		settle(two, "extend", "moved", held.Receipt)
		_, err = c.MoveGroup(context.Background(), "receipts", "moved", one.ID)
		require.NoError(t, err)
		finish(one, "moved", held.Receipt)
		requireRefused(t, f, one, "receipts", "moved", held.Receipt, code.StaleOwner)
	})

	t.Run("from before the group was deleted and created again", func(t *testing.T) {
		group("again", one)
		old := take(one, "again", 0)
		require.NoError(t, c.DeleteGroup(context.Background(), "receipts", "again"))
		group("again", one)
		requireRefused(t, f, one, "receipts", "again", old.Receipt, code.StaleOwner)
		now := take(one, "again", 0)
		requireRefused(t, f, one, "receipts", "again", old.Receipt, code.StaleOwner)
		finish(one, "again", now.Receipt)
	})

	t.Run("from before the lease ran out and the message was delivered again", func(t *testing.T) {
		group("expired", one)
		old := take(one, "expired", 200*time.Millisecond)
		now := take(one, "expired", 0)
		require.Equal(t, old.Address, now.Address)
		require.Equal(t, old.Attempt+1, now.Attempt)
		requireRefused(t, f, one, "receipts", "expired", old.Receipt, code.UnknownDelivery)
		finish(one, "expired", now.Receipt)
	})

	t.Run("from before a restart of the same home", func(t *testing.T) {
		group("restarted", one)
		group("kept", one)
		f.AwaitConverged("receipts")
		old := take(one, "restarted", 0)
		kept := take(one, "kept", 0)
		settle(one, "extend", "kept", kept.Receipt)
		before, err := f.Group("receipts", "restarted")
		require.NoError(t, err)
		two.Pause() // or it would lead, and give the group a new home meanwhile
		one.Kill()
		one.Restart()
		now := take(one, "restarted", 0)
		_, err = one.Receive("receipts", "kept", 0)
		require.ErrorIs(t, err, rig.ErrNotYet, "its lease is recorded")
		two.Resume()
		require.Equal(t, old.Address, now.Address)
		rig.Eventually(t, rig.ReadyWithin, "host 2 is back",
			func() error { _, err := two.Applied("receipts"); return err })
		after, err := f.Group("receipts", "restarted")
		require.NoError(t, err)
		require.Equal(t, before.HomeHost, after.HomeHost, "the home is the same")
		require.Greater(t, after.Epoch, before.Epoch)
		requireRefused(t, f, one, "receipts", "restarted", old.Receipt, code.StaleOwner)
		finish(one, "restarted", now.Receipt)
		finish(one, "kept", kept.Receipt)
	})

	t.Run("from before its home's host was killed", func(t *testing.T) {
		group("killed", one)
		group("lost", one)
		f.AwaitConverged("receipts")
		held, lost := take(one, "killed", 0), take(one, "lost", 0)
		settle(one, "extend", "killed", held.Receipt)
		one.Kill()
		settle(two, "extend", "killed", held.Receipt)
		_, err := two.Receive("receipts", "killed", 0)
		require.ErrorIs(t, err, rig.ErrNotYet)
		again := take(two, "lost", 0)
		one.Restart()
		rig.Eventually(t, rig.ReadyWithin, "host 1 is back",
			func() error { _, err := one.Applied("receipts"); return err })
		requireRefused(t, f, two, "receipts", "lost", lost.Receipt, code.StaleOwner)
		finish(two, "lost", again.Receipt)
		finish(two, "killed", held.Receipt)
	})
	// Each of the 8 groups had the message, and four had it again after its lease was lost.
	account.NoteGroups(t, f, "receipts", account.Totals{Sent: 1, Acknowledged: 1, Deliveries: 11, Duplicates: 4},
		"holds", "moved", "again", "expired", "restarted", "kept", "killed", "lost")
}
