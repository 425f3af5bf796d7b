//go:build linux && integration

package fault

import (
	"context"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"path/filepath"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/rig"
)

// inBothLayouts runs a test on a single server, and on two full hosts and a witness. The hosts do not run yet.
func inBothLayouts(t *testing.T, test func(*testing.T, *rig.Fleet)) {
	if !*smallDisksFlag {
		t.Skip("mounts file systems, and writes gigabytes: give -small-disks")
	}
	t.Run("single", func(t *testing.T) {
		f := rig.LayFleet(t, 1, 0)
		f.Host(1).Configure("single: true\n")
		test(t, f)
	})
	t.Run("2+1", func(t *testing.T) { test(t, rig.LayFleet(t, 2, 1)) })
}

// usedMiB is what du says of a directory.
func usedMiB(dir string) (mib int64) {
	var blocks int64
	_ = filepath.WalkDir(dir, func(path string, _ fs.DirEntry, _ error) error { // files come and go meanwhile
		var s syscall.Stat_t
		if syscall.Lstat(path, &s) == nil {
			blocks += s.Blocks
		}
		return nil
	})
	return blocks * 512 >> 20
}

func usageOf(h *rig.Host) string {
	return fmt.Sprintf("host %d has %d MiB: log %d, store %d", h.ID, usedMiB(h.Dir),
		usedMiB(filepath.Join(h.Dir, "wal")), usedMiB(filepath.Join(h.Dir, "state")))
}

// drainGroup acks messages until count says that there are enough.
func drainGroup(ctx context.Context, c *client.Client, queue string, count func(acked int) (enough bool)) error {
	for acked := 0; !count(acked); {
		deliveries, err := c.Receive(ctx, queue, "g", client.ReceiveOptions{Max: 1000, Wait: time.Second})
		if err != nil {
			return err
		}
		var receipts []string
		for _, d := range deliveries {
			receipts = append(receipts, d.Receipt)
		}
		if acked = len(receipts); acked > 0 {
			if _, err := c.Ack(ctx, queue, "g", receipts...); err != nil {
				return err
			}
		}
	}
	return nil
}

// TestSmallDiskFollowsADrainedQueue passes 4 GiB through a queue that never holds more than 32 MiB. The hosts have
// their defaults, on the machine's own disk.
func TestSmallDiskFollowsADrainedQueue(t *testing.T) {
	const bodyBytes, perMiB, totalMiB = 64 << 10, 16, 4 << 10
	inBothLayouts(t, func(t *testing.T, f *rig.Fleet) {
		f.StartAll()
		c := f.Client(client.Options{})
		f.CreateQueue(c, "through", nil)
		f.CreateGroup(c, &tierqv1.CreateGroupRequest{Queue: "through", Name: "g"})
		waiting, began := make(chan struct{}, 32*perMiB), time.Now()
		var peak atomic.Int64
		work, ctx := errgroup.WithContext(t.Context())
		work.Go(func() error {
			noise := rand.NewChaCha8([32]byte{})
			for mib := range totalMiB {
				for range perMiB {
					select {
					case waiting <- struct{}{}:
					case <-ctx.Done():
						return ctx.Err()
					}
				}
				if _, err := rig.PublishMiB(ctx, c, noise, "through", bodyBytes); err != nil {
					return err
				}
				if mib%32 == 0 {
					peak.Store(max(peak.Load(), usedMiB(f.Host(1).Dir)))
				}
			}
			return nil
		})
		left := totalMiB * perMiB
		work.Go(func() error {
			return drainGroup(ctx, c, "through", func(acked int) bool {
				for range min(acked, len(waiting)) {
					<-waiting
				}
				left -= acked
				return left <= 0
			})
		})
		require.NoError(t, work.Wait())
		t.Logf("4 GiB passed in %v; host 1 had at most %d MiB", time.Since(began).Round(time.Second), peak.Load())
		ended := time.Now()
		for _, below := range []int64{768, 384} {
			for _, h := range f.Hosts {
				rig.Eventually(t, time.Until(ended.Add(time.Minute)), fmt.Sprintf("below %d MiB", below), func() error {
					if usedMiB(h.Dir) >= below {
						return fmt.Errorf("%s", usageOf(h))
					}
					return nil
				})
				t.Logf("after %v %s", time.Since(ended).Round(time.Second), usageOf(h))
			}
		}
	})
}

// TestSmallDiskResumes fills the disks with two queues. One is emptied, and the other has no room to be written again.
func TestSmallDiskResumes(t *testing.T) {
	inBothLayouts(t, func(t *testing.T, f *rig.Fleet) {
		for _, h := range f.Full() {
			h.MountSmall(1 << 30)
			h.Configure("low_space_bytes: 192MiB\n")
		}
		f.StartAll()
		c, filler := f.Client(client.Options{}), f.Client(client.Options{PublishTimeout: 5 * time.Second})
		create := func(queue string) {
			f.CreateQueue(c, queue, nil)
			f.CreateGroup(c, &tierqv1.CreateGroupRequest{Queue: queue, Name: "g"})
		}
		create("kept")
		purge := func(queue string, _ int) { f.Command(f.Host(1), "queue", "purge", queue, "--all") }
		kept := 0
		for i, way := range []struct {
			name      string
			bodyBytes int
			empty     func(queue string, messages int)
		}{
			{"purge", 1 << 10, purge},
			{"delete", 64 << 10, func(queue string, _ int) { require.NoError(t, c.DeleteQueue(t.Context(), queue)) }},
			{"drain", 512 << 10, func(queue string, messages int) {
				require.NoError(t, drainGroup(t.Context(), c, queue, func(acked int) bool {
					messages -= acked
					return messages <= 0
				}))
			}},
			{"purge-and-kill", 64 << 10, func(queue string, _ int) {
				purge(queue, 0)
				for _, h := range f.Hosts {
					h.Kill()
				}
				f.StartAll()
			}},
		} {
			create(way.name)
			queues := []string{way.name}
			if i == 0 {
				queues = append(queues, "kept")
			}
			stored := rig.FillWithMessages(t, filler, way.bodyBytes, 25*time.Millisecond, queues...)
			kept += stored["kept"]
			t.Logf("before the %s %s", way.name, usageOf(f.Host(1)))
			way.empty(way.name, stored[way.name])
			emptied := time.Now()
			rig.Eventually(t, time.Minute, "publishes resume after the "+way.name, func() error {
				n, err := rig.PublishMiB(t.Context(), c, rand.NewChaCha8([32]byte{}), "kept", 64<<10)
				kept += n
				return err
			})
			t.Logf("%v after the %s publishes resume; %s", time.Since(emptied).Round(100*time.Millisecond), way.name,
				usageOf(f.Host(1)))
		}
		for _, h := range f.Hosts {
			require.True(t, h.Running(), "host %d has ended", h.ID)
		}
		f.AwaitConverged("kept")
		require.EqualValues(t, kept, f.Stored("kept"))
	})
}
