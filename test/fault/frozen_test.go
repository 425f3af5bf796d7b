//go:build linux && integration

package fault

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/test/internal/account"
	"github.com/tierq/tierq/test/internal/rig"
)

// TestFaultFrozenHome stops the home's process without ending it (SIGSTOP) until another host is home, and lets it go on:
// it must deliver nothing and take no ack under its old epoch, however soon it is asked (G4, G5).
func TestFaultFrozenHome(t *testing.T) {
	rig.NeedsProcesses(t)
	t.Parallel()
	rig.NewRand(t)
	f := rig.NewTenantFleet(t, 2, 1)
	c := f.Client(client.Options{})
	f.CreateQueue(c, "frozen-home", nil)
	old := f.Other(f.LeaderHost("frozen-home"))
	next := f.Other(old)
	// No lease is recorded by itself: what the old home hands out ends with it.
	f.CreateGroup(c, &tierqv1.CreateGroupRequest{Queue: "frozen-home", Name: "g", HomeHost: old.ID,
		Config: &tierqv1.GroupConfig{RecordAfterMs: 3600_000}})
	const messages = 40
	for range messages {
		_, err := c.Publish(context.Background(), "frozen-home", client.Message{Body: []byte("x")})
		require.NoError(t, err)
	}
	var held []*tierqv1.Message
	for range 5 {
		m, err := old.Receive("frozen-home", "g", time.Hour)
		require.NoError(t, err)
		held = append(held, m)
	}

	old.Pause()
	rig.Eventually(t, rig.ReadyWithin, "another host is home", func() error {
		g, err := f.Group("frozen-home", "g")
		if err == nil && g.HomeHost != next.ID {
			err = rig.ErrNotYet
		}
		return err
	})
	taken := make(map[uint64]string)
	for len(taken) < messages {
		var m *tierqv1.Message
		rig.Eventually(t, rig.ReadyWithin, "the new home delivers", func() (err error) {
			m, err = next.Receive("frozen-home", "g", time.Hour)
			return err
		})
		require.NotContains(t, taken, m.Address, "no message comes twice from the new home")
		taken[m.Address] = m.Receipt
	}
	// Most are acked, some stay leased: the old home's memory still calls all but five of them ready.
	for a, receipt := range taken {
		if a%4 != 0 {
			res, err := next.Settle("ack", "frozen-home", "g", receipt)
			require.NoError(t, err)
			require.Zero(t, res.Code, res.Text)
		}
	}

	old.Resume()
	for range 50 { // the first ones arrive before it knows what has happened
		m, err := old.Receive("frozen-home", "g", time.Hour)
		require.Error(t, err, "%v", m)
		if c := rig.CodeOf(err); c == code.NotOwner {
			break
		}
	}
	for _, m := range held {
		for _, h := range []*rig.Host{old, next} {
			res, err := h.Settle("ack", "frozen-home", "g", m.Receipt)
			switch {
			case err != nil:
				require.Equal(t, code.NotOwner, rig.CodeOf(err), "%v", err)
			default:
				require.Contains(t, []code.Code{code.StaleOwner, code.NotOwner}, code.Code(res.Code), res.Text)
			}
		}
	}
	for a, receipt := range taken {
		if a%4 == 0 {
			res, err := next.Settle("ack", "frozen-home", "g", receipt)
			require.NoError(t, err)
			require.Zero(t, res.Code, res.Text)
		}
	}
	g := f.AwaitFinished("frozen-home", "g", rig.ReadyWithin)
	require.EqualValues(t, messages, g.Counters.Acked)
	f.AwaitConverged("frozen-home")
	account.NoteGroups(t, f, "frozen-home", account.Totals{Sent: messages, Acknowledged: messages,
		Deliveries: len(held) + messages, Duplicates: len(held)}, "g")
}
