//go:build linux

package drill

import (
	"context"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/rig"
)

// TestHungDiskLeavesProbesAnswering freezes the file system of a leader's host under publishes.
func TestHungDiskLeavesProbesAnswering(t *testing.T) {
	rig.NeedsProcesses(t)
	t.Parallel()
	f := rig.LayFleet(t, 2, 1)
	disks := map[*rig.Host]*rig.Disk{}
	for _, h := range f.Full() {
		disks[h] = h.MountDisk()
	}
	f.StartAll()
	c := f.Client(client.Options{})
	f.CreateQueue(c, "q", nil)
	publish := func() error {
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()
		_, err := c.Publish(ctx, "q", client.Message{Body: make([]byte, 1<<10)})
		return err
	}
	rig.Eventually(t, rig.ReadyWithin, "a publish", publish)
	h := f.LeaderHost("q")

	disks[h].Hang()
	defer disks[h].Thaw()
	rig.Eventually(t, rig.ReadyWithin, "the disk hangs", func() error {
		if publish() == nil && f.LeaderHost("q") == h {
			return rig.ErrNotYet
		}
		return nil
	})
	prober := http.Client{Timeout: 4 * time.Second} // with room for a busy machine
	for range 5 {
		for _, page := range []string{h.Admin + "/metrics", h.Admin + "/readyz", h.API + "/health"} {
			began := time.Now()
			answer, err := prober.Get("http://" + page)
			require.NoError(t, err)
			require.NoError(t, answer.Body.Close())
			t.Logf("%s: %s after %v", page, answer.Status, time.Since(began))
		}
		_ = publish() // It keeps work coming, and may hang.
	}
}
