//go:build linux && integration

package fault

import (
	"errors"
	"net/http"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/rig"
)

func healthOf(h *rig.Host) error { return post(http.DefaultTransport, "http://"+h.API+"/health", "") }

// TestFaultStopWaitsForACopy stops the host with the only current copy while the other host fetches slowly.
func TestFaultStopWaitsForACopy(t *testing.T) {
	rig.NeedsProcesses(t)
	t.Parallel()
	f := rig.StartConfigured(t, 2, "stop: {wait_for_copy: 1h, pause: 10m}\n"+
		"catch_up: {log_entries: 16, min_state_bytes: 65536, bytes_per_second: 1048576}\n")
	c := f.Client(client.Options{})
	f.CreateQueue(c, "q", nil)
	f.CreateGroup(c, &tierqv1.CreateGroupRequest{Queue: "q", Name: "unread"})
	f.AwaitTwoCopies("q")
	only := f.LeaderHost("q")
	behind := f.Other(only)
	behind.Kill()
	rig.PublishNoise(t, c, "q", 96, 1<<16)
	f.Outrun("q", 3*16, func() { rig.PublishNoise(t, c, "q", 1, 1) })
	behind.Start()
	behind.AwaitEventCount("catch-up-started", 0)

	only.Signal(syscall.SIGTERM)
	only.AwaitEventCount("stop-waits", 0)
	_, alive := behind.Get("/healthz")
	ready, healthy, serves := behind.Ready(), healthOf(behind), healthOf(only)
	require.Empty(t, behind.Events("catch-up-switched"), "the fetch was too quick for this test")
	require.NoError(t, alive)
	require.ErrorContains(t, ready, "has not caught up")
	require.ErrorContains(t, healthy, "503")
	require.NoError(t, serves, "a balancer needs one host")

	rig.Eventually(t, 2*rig.ReadyWithin, "the pause begins", func() error {
		if healthOf(only) == nil {
			return errors.New("the host is healthy")
		}
		return nil
	})
	require.NotEmpty(t, behind.Events("catch-up-switched"))
	behind.AwaitReady()
	require.NoError(t, healthOf(behind))
	publish := func(h *rig.Host) error {
		return post(http.DefaultTransport, "http://"+h.API+"/v1/queues/q/messages", "m")
	}
	rig.Eventually(t, rig.ReadyWithin, "the host serves during its pause", func() error { return publish(only) })
	only.Stop() // The second signal ends the pause.
	rig.Eventually(t, rig.ReadyWithin, "the other host serves alone", func() error { return publish(behind) })
	require.Empty(t, only.Events("stop-without-copy"))

	behind.Signal(syscall.SIGTERM) // No other copy can come.
	rig.Eventually(t, rig.ReadyWithin, "the pause begins at once", func() error {
		if healthOf(behind) == nil {
			return rig.ErrNotYet
		}
		return nil
	})
	require.Empty(t, behind.Events("stop-waits"))
	behind.Stop()
}
