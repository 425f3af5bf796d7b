//go:build linux

package fault

import (
	"bytes"
	"errors"
	"flag"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

var smallDisksFlag = flag.Bool("small-disks", false, "run hosts on small file systems that fill up; needs root")

// smallDisks starts a fleet with the queues "big" and "other". The named hosts have disks of 192 MiB.
func smallDisks(t *testing.T, ids ...uint64) (*fleet, *client.Client) {
	if !*smallDisksFlag {
		t.Skip("mounts file systems: give -small-disks")
	}
	f := layFleet(t, 2, 1)
	for _, id := range ids {
		h := f.host(id)
		mountSmall(t, h.dir, 192<<20)
		require.NoError(t, os.WriteFile(h.config, []byte("low_space_bytes: 33554432\n"+f.yaml(h)), 0o600))
	}
	t.Cleanup(func() { // before the disks go
		for _, h := range f.hosts {
			h.kill()
		}
	})
	for _, h := range f.hosts {
		h.start()
	}
	f.awaitReady()
	c := f.client(client.Options{})
	for _, name := range []string{"big", "other"} {
		f.createQueue(c, name, nil)
		f.createGroup(c, &tierqv1.CreateGroupRequest{Queue: name, Name: "g"})
		f.awaitTwoCopies(name)
	}
	return f, c
}

// publishNoise publishes bodies that do not compress, each in an entry of its own.
func publishNoise(t *testing.T, c *client.Client, queue string, messages, bodyBytes int) {
	noise := rand.NewChaCha8([32]byte{})
	for range messages {
		body := make([]byte, bodyBytes)
		_, _ = noise.Read(body)
		results, err := c.Publish(t.Context(), queue, client.Message{Body: body})
		require.NoError(t, err)
		require.Nil(t, results[0].Err)
	}
}

// fillUp takes every free byte of h's disk.
func (h *host) fillUp() {
	file, err := os.Create(filepath.Join(h.dir, "filler"))
	require.NoError(h.f.t, err)
	defer file.Close()
	for block := make([]byte, 1<<20); err == nil; {
		_, err = file.Write(block)
	}
	require.ErrorIs(h.f.t, err, syscall.ENOSPC)
}

func (f *fleet) awaitEvent(name string) {
	eventually(f.t, readyWithin, "a host logs "+name, func() error {
		for _, h := range f.hosts {
			if log, _ := os.ReadFile(h.log); bytes.Contains(log, []byte(name)) {
				return nil
			}
		}
		return errNotYet
	})
}

// TestSmallDiskStartsWhenFull kills all hosts and fills their disks to the last byte. They start, and consumers drain.
func TestSmallDiskStartsWhenFull(t *testing.T) {
	f, c := smallDisks(t, 1, 2, 3)
	const messages = 300
	publishNoise(t, c, "big", messages, 100<<10)
	for _, h := range f.hosts {
		h.kill()
		h.fillUp()
	}
	for _, h := range f.hosts {
		h.start()
	}
	f.awaitReady()
	acked := 0
	eventually(t, readyWithin, "the queue is drained", func() error {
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
	f.awaitFinished("big", "g", readyWithin)
	for _, h := range f.hosts {
		h.stop()
		h.start()
		h.awaitReady()
	}
	f.awaitConverged("big")
}

// TestSmallDiskOutlivesWhatDoesNotFit lets a host miss more than its disk holds. Its other queue goes on, also after a
// restart, and the replica catches up when the disk has grown.
func TestSmallDiskOutlivesWhatDoesNotFit(t *testing.T) {
	for name, messages := range map[string]int{"entries": 400, "whole state": 21_000} {
		t.Run(name, func(t *testing.T) {
			f, c := smallDisks(t, 2)
			small := f.host(2)
			small.stop()
			publishNoise(t, c, "big", messages, 200<<20/messages)
			for range 2 {
				small.kill()
				small.start()
				f.awaitEvent("no-room")
				f.awaitServing()
				publishNoise(t, c, "other", 10, 100)
				f.awaitConverged("other")
			}
			require.NoError(t, syscall.Mount("tmpfs", small.dir, "tmpfs", syscall.MS_REMOUNT, "size=1g"))
			f.awaitConverged("big")
		})
	}
}
