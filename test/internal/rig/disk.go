//go:build linux

package rig

import (
	"context"
	"fmt"
	"math/rand/v2"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

// MountSmall makes the data directory of a host that has not started yet a file system of its own, of so many bytes in
// memory, until the fleet has ended.
func (h *Host) MountSmall(size int64) {
	t, dir := h.Fleet.T, h.Dir
	t.Helper()
	require.NoError(t, os.MkdirAll(dir, 0o700))
	if err := syscall.Mount("tmpfs", dir, "tmpfs", 0, fmt.Sprintf("size=%d", size)); err != nil {
		t.Skipf("needs the right to mount a small file system: %v", err)
	}
	h.Fleet.mounts = append(h.Fleet.mounts, mount{
		thaw:    func() {},
		unmount: func() { _ = syscall.Unmount(dir, syscall.MNT_DETACH) },
	})
}

// PublishMiB publishes 1 MiB that does not compress, in bodies of the given size.
func PublishMiB(ctx context.Context, c *client.Client, noise *rand.ChaCha8, queue string, bodyBytes int) (int, error) {
	messages := make([]client.Message, max(1<<20/bodyBytes, 1))
	for i := range messages {
		messages[i].Body = make([]byte, bodyBytes)
		_, _ = noise.Read(messages[i].Body)
	}
	results, err := c.Publish(ctx, queue, messages...)
	stored := 0
	for _, r := range results {
		if r.Err == nil {
			stored++
		} else if err == nil {
			err = r.Err
		}
	}
	return stored, err
}

// FillWithMessages publishes to the queues in turn until a low disk refuses for good, and returns what each has got.
func FillWithMessages(t *testing.T, c *client.Client, bodyBytes int, perMiB time.Duration,
	queues ...string) map[string]int {
	noise, stored := rand.NewChaCha8([32]byte{1}), map[string]int{}
	// A host reads its free space once a second, so a publisher without a pace could pass the line by that much.
	pace := time.NewTicker(perMiB)
	defer pace.Stop()
	const forGood = 6 * time.Second // the cut of the log makes room once more
	for i, last := 0, time.Now(); ; i++ {
		<-pace.C
		queue := queues[i%len(queues)]
		n, err := PublishMiB(t.Context(), c, noise, queue, bodyBytes)
		if stored[queue] += n; n > 0 {
			last = time.Now()
		} else if time.Since(last) >= forGood && CodeOf(err) == code.StorageHighWatermark {
			return stored
		}
		require.Less(t, time.Since(last), ReadyWithin, "nothing is stored, and the disk is not low: %v", err)
	}
}
