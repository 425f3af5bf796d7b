//go:build linux && integration

package fault

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/test/internal/account"
	"github.com/tierq/tierq/test/internal/rig"
)

// TestFaultLowSpace fills the disk of one full host, the leader's and then the other's: publishes are refused at once with
// a code that names the host, consumers drain the queue, and with space again publishes go on (G9).
func TestFaultLowSpace(t *testing.T) {
	rig.NeedsProcesses(t)
	t.Parallel()
	rig.NewRand(t)
	f := rig.LayFleet(t, 2, 1)
	for _, h := range f.Full() {
		h.MountSmall(192 << 20)
		raw, err := os.ReadFile(h.Config)
		require.NoError(t, err)
		require.NoError(t, os.WriteFile(h.Config, append([]byte("low_space_bytes: 67108864\n"), raw...), 0o600))
	}
	for _, h := range f.Hosts {
		h.Start()
	}
	f.AwaitReady()
	c := f.Client(client.Options{PublishTimeout: time.Second})
	f.CreateQueue(c, "space", nil)
	f.CreateGroup(c, &tierqv1.CreateGroupRequest{Queue: "space", Name: "g"})
	var s account.Totals
	publish := func() error {
		s.Sent++
		ps, err := c.Publish(context.Background(), "space", client.Message{Body: bytes.Repeat([]byte("x"), 1000)})
		if err == nil && ps[0].Err != nil {
			return ps[0].Err
		}
		if err == nil {
			s.Acknowledged++
		}
		return err
	}
	leader := f.LeaderHost("space")
	for _, full := range []*rig.Host{leader, f.Other(leader)} {
		for range 20 {
			require.NoError(t, publish())
		}
		ballast := filepath.Join(full.Dir, "ballast")
		fill(t, ballast, full.Dir, 48<<20)
		var last error
		rig.Eventually(t, rig.ReadyWithin, fmt.Sprintf("publishes are refused while the disk of host %d is full",
			full.ID), func() error {
			if last = publish(); rig.CodeOf(last) == code.StorageHighWatermark {
				return nil
			}
			return fmt.Errorf("answered %v", last)
		})
		require.ErrorContains(t, last, fmt.Sprintf("host %d", full.ID))
		t.Logf("refused: %v", last)
		// The refused ones of the wait may have been stored: drain whatever there is.
		home := f.HomeHost("space", "g")
		for {
			m, err := home.Receive("space", "g", 0)
			if err == rig.ErrNotYet {
				break
			}
			require.NoError(t, err)
			s.Deliveries++
			res, err := home.Settle("ack", "space", "g", m.Receipt)
			require.NoError(t, err)
			require.Zero(t, res.Code, res.Text)
		}
		require.Equal(t, code.StorageHighWatermark, rig.CodeOf(publish()), "still full")
		require.NoError(t, os.Remove(ballast))
		rig.Eventually(t, rig.ReadyWithin, "publishes go on", publish)
	}
	f.AwaitConverged("space")
	account.NoteGroups(t, f, "space", s, "g")
}

// fill writes a file until only so many bytes are left.
func fill(t *testing.T, path, dir string, left uint64) {
	t.Helper()
	file, err := os.Create(path)
	require.NoError(t, err)
	defer func() { _ = file.Close() }()
	block := make([]byte, 1<<20)
	for {
		var s syscall.Statfs_t
		require.NoError(t, syscall.Statfs(dir, &s))
		if s.Bavail*uint64(s.Bsize) <= left {
			return
		}
		_, err := file.Write(block)
		require.NoError(t, err)
	}
}
