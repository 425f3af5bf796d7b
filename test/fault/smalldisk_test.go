//go:build linux && integration

package fault

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/rig"
)

var smallDisksFlag = flag.Bool("small-disks", false, "run hosts on small file systems that fill up; needs root")

// smallDisks starts a fleet with the queues "big" and "other". The named hosts have disks of 192 MiB.
func smallDisks(t *testing.T, ids ...uint64) (*rig.Fleet, *client.Client) {
	if !*smallDisksFlag {
		t.Skip("mounts file systems: give -small-disks")
	}
	f := rig.LayFleet(t, 2, 1)
	for _, id := range ids {
		h := f.Host(id)
		h.MountSmall(192 << 20)
		require.NoError(t, os.WriteFile(h.Config, []byte("low_space_bytes: 33554432\n"+f.YAML(h)), 0o600))
	}
	for _, h := range f.Hosts {
		h.Start()
	}
	f.AwaitReady()
	c := f.Client(client.Options{})
	for _, name := range []string{"big", "other"} {
		f.CreateQueue(c, name, nil)
		f.CreateGroup(c, &tierqv1.CreateGroupRequest{Queue: name, Name: "g"})
		f.AwaitTwoCopies(name)
	}
	return f, c
}

// fillUp takes every free byte of h's disk.
func fillUp(h *rig.Host) {
	file, err := os.Create(filepath.Join(h.Dir, "filler"))
	require.NoError(h.Fleet.T, err)
	defer file.Close()
	for block := make([]byte, 1<<20); err == nil; {
		_, err = file.Write(block)
	}
	require.ErrorIs(h.Fleet.T, err, syscall.ENOSPC)
}

func awaitEvent(f *rig.Fleet, name string) {
	rig.Eventually(f.T, rig.ReadyWithin, "a host logs "+name, func() error {
		for _, h := range f.Hosts {
			if log, _ := os.ReadFile(h.Log); bytes.Contains(log, []byte(name)) {
				return nil
			}
		}
		return rig.ErrNotYet
	})
}

// TestSmallDiskStartsWhenFull kills all hosts and fills their disks to the last byte. They start, and consumers drain.
func TestSmallDiskStartsWhenFull(t *testing.T) {
	f, c := smallDisks(t, 1, 2, 3)
	const messages = 300
	rig.PublishNoise(t, c, "big", messages, 100<<10)
	for _, h := range f.Hosts {
		h.Kill()
		fillUp(h)
	}
	for _, h := range f.Hosts {
		h.Start()
	}
	f.AwaitReady()
	acked := 0
	rig.Eventually(t, rig.ReadyWithin, "the queue is drained", func() error {
		deliveries, err := c.Receive(t.Context(), "big", "g", client.ReceiveOptions{})
		for _, d := range deliveries {
			if _, err = c.Ack(t.Context(), "big", "g", d.Receipt); err == nil {
				acked++
			}
		}
		if acked < messages {
			return errors.Join(err, fmt.Errorf("%d are acked", acked))
		}
		return nil
	})
	f.AwaitFinished("big", "g", rig.ReadyWithin)
	for _, h := range f.Hosts {
		h.Stop()
		h.Start()
		h.AwaitReady()
	}
	f.AwaitConverged("big")
}

// TestSmallDiskOutlivesWhatDoesNotFit lets a host miss more than its disk holds. Its other queue goes on, also after a
// restart, and the replica catches up when the disk has grown.
func TestSmallDiskOutlivesWhatDoesNotFit(t *testing.T) {
	for name, messages := range map[string]int{"entries": 400, "whole state": 21_000} {
		t.Run(name, func(t *testing.T) {
			f, c := smallDisks(t, 2)
			small := f.Host(2)
			small.Stop()
			rig.PublishNoise(t, c, "big", messages, 200<<20/messages)
			for range 2 {
				small.Kill()
				small.Start()
				awaitEvent(f, "no-room")
				f.AwaitServing()
				rig.PublishNoise(t, c, "other", 10, 100)
				f.AwaitConverged("other")
			}
			require.NoError(t, syscall.Mount("tmpfs", small.Dir, "tmpfs", syscall.MS_REMOUNT, "size=1g"))
			f.AwaitConverged("big")
		})
	}
}
