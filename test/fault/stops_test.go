//go:build linux

package fault

import (
	"errors"
	"net/http"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

func (h *host) health() error { return post(http.DefaultTransport, "http://"+h.api+"/health", "") }

// TestFaultStopWaitsForACopy stops the host with the only current copy while the other host fetches slowly.
func TestFaultStopWaitsForACopy(t *testing.T) {
	needsProcesses(t)
	t.Parallel()
	f := startConfigured(t, 2, "stop: {wait_for_copy: 1h, pause: 10m}\n"+
		"catch_up: {log_entries: 16, min_state_bytes: 65536, bytes_per_second: 1048576}\n")
	c := f.client(client.Options{})
	f.createQueue(c, "q", nil)
	f.createGroup(c, &tierqv1.CreateGroupRequest{Queue: "q", Name: "unread"})
	f.awaitTwoCopies("q")
	only := f.leaderHost("q")
	behind := f.other(only)
	behind.kill()
	publishNoise(t, c, "q", 96, 1<<16)
	f.outrun("q", 3*16, func() { publishNoise(t, c, "q", 1, 1) })
	behind.start()
	behind.awaitEventCount("catch-up-started", 0)

	only.signal(syscall.SIGTERM)
	only.awaitEventCount("stop-waits", 0)
	_, alive := behind.get("/healthz")
	ready, healthy, serves := behind.ready(), behind.health(), only.health()
	require.Empty(t, behind.events("catch-up-switched"), "the fetch was too quick for this test")
	require.NoError(t, alive)
	require.ErrorContains(t, ready, "has not caught up")
	require.ErrorContains(t, healthy, "503")
	require.NoError(t, serves, "a balancer needs one host")

	eventually(t, 2*readyWithin, "the pause begins", func() error {
		if only.health() == nil {
			return errors.New("the host is healthy")
		}
		return nil
	})
	require.NotEmpty(t, behind.events("catch-up-switched"))
	behind.awaitReady()
	require.NoError(t, behind.health())
	publish := func(h *host) error { return post(http.DefaultTransport, "http://"+h.api+"/v1/queues/q/messages", "m") }
	eventually(t, readyWithin, "the host serves during its pause", func() error { return publish(only) })
	only.stop() // The second signal ends the pause.
	eventually(t, readyWithin, "the other host serves alone", func() error { return publish(behind) })
	require.Empty(t, only.events("stop-without-copy"))

	behind.signal(syscall.SIGTERM) // No other copy can come.
	eventually(t, readyWithin, "the pause begins at once", func() error {
		if behind.health() == nil {
			return errNotYet
		}
		return nil
	})
	require.Empty(t, behind.events("stop-waits"))
	behind.stop()
}
