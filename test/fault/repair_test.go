//go:build linux && integration

package fault

import (
	"errors"
	"fmt"
	"maps"
	"os"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/test/internal/rig"
)

// repairingCrowd is a crowd on four full hosts and two witnesses. Every third queue has three full replicas.
func repairingCrowd(t *testing.T, queues int, config string) *crowd {
	rig.NeedsProcesses(t)
	if *crowdFlag == 0 {
		t.Parallel()
	}
	f := rig.LayFleet(t, 4, 2)
	for _, h := range f.Hosts {
		h.Configure(config)
	}
	f.StartAll()
	return newCrowd(f, crowdSize(queues), func(i int, r *tierqv1.CreateQueueRequest) {
		if r.Replicas, r.Witnesses = 2, 1; i%3 == 2 {
			r.Replicas, r.Witnesses = 3, 0
		}
	})
}

// seats returns how many replicas each partition has ever had, and which partitions have a replica on a host.
func (w *crowd) seats(on *rig.Host) (ever map[uint64]uint64, held map[uint64]bool) {
	ever, held = map[uint64]uint64{}, map[uint64]bool{}
	rig.Eventually(w.t, rig.ReadyWithin, "the queues are listed", func() error {
		return w.partitions(func(_ *tierqv1.Queue, p *tierqv1.Partition) error {
			for _, r := range p.Replicas {
				if ever[p.Shard] = max(ever[p.Shard], r.ReplicaId); r.Host == on.ID {
					held[p.Shard] = true
				}
			}
			return nil
		})
	})
	return ever, held
}

// countingMoves runs a trouble of a host, and returns how many of its replicas have moved and how many it had. No
// replica may move twice, and none of another host may move.
func (w *crowd) countingMoves(h *rig.Host, trouble func()) (moved, had int) {
	w.t.Helper()
	before, held := w.seats(h)
	require.NotEmpty(w.t, held)
	trouble()
	w.awaitRest("the fleet has come to rest")
	w.goesOn()
	after, holds := w.seats(h)
	for _, shard := range slices.Sorted(maps.Keys(after)) {
		want := before[shard]
		if held[shard] && !holds[shard] {
			want, moved = want+1, moved+1
		}
		require.Equal(w.t, want, after[shard], "the last replica id of shard %d", shard)
	}
	w.t.Logf("host %d: %d of its %d replicas have moved, each once", h.ID, moved, len(held))
	return moved, len(held)
}

func (w *crowd) awaitRepair(h *rig.Host, state string) {
	w.t.Helper()
	rig.Eventually(w.t, 5*rig.ReadyWithin, fmt.Sprintf("host %d: %q", h.ID, state), rig.Sparingly(func() error {
		l, err := w.hosts()
		at := slices.IndexFunc(l.GetRepairs(), func(r *tierqv1.HostRepair) bool { return r.Host == h.ID })
		if err == nil && (at < 0 && state != "" || at >= 0 && l.Repairs[at].State != state) {
			err = fmt.Errorf("%v", l.Repairs)
		}
		return err
	}))
}

// awaitWiped waits until a host that has returned holds nothing of what was replaced.
func (w *crowd) awaitWiped(h *rig.Host) {
	w.t.Helper()
	_, holds := w.seats(h)
	rig.Eventually(w.t, rig.ReadyWithin, "the host has dropped what was replaced", rig.Sparingly(func() error {
		l, err := w.hosts()
		if err == nil && int(l.Hosts[h.ID-1].Replicas) > len(holds)+1 { // It may vote in the catalog.
			err = fmt.Errorf("%v", l.Hosts[h.ID-1])
		}
		return err
	}))
}

// TestFaultRepair kills a full host and then a witness for good, and nobody acts. Each partition gets its copies and
// votes back, and so survives a third loss.
func TestFaultRepair(t *testing.T) {
	w := repairingCrowd(t, 6, "repair_after: 5s\n"+fmt.Sprintf(fetchesEarly, "64MiB"))
	for _, h := range []*rig.Host{w.f.Host(1), w.f.Host(5)} {
		moved, had := w.countingMoves(h, func() {
			h.Kill()
			require.NoError(t, os.RemoveAll(h.Dir))
			w.awaitRepair(h, "done")
		})
		require.Equal(t, had, moved)
	}
	require.Contains(t, w.f.Command(w.f.Host(2), "doctor"), "it is silent, and has no replica left")
	var events []map[string]any
	for _, h := range w.f.Full() {
		events = append(events, h.Events("repair-begun")...)
	}
	require.NotEmpty(t, events)

	last := w.f.Host(2)
	last.Kill()
	w.awaitRepair(last, "blocked") // No host is left for the queues of three replicas.
	w.finish()
}

// TestFaultRepairReturns lets a host return before its repair, again and again, then during it, and then after it.
func TestFaultRepairReturns(t *testing.T) {
	w := repairingCrowd(t, 9, "repair_after: 12s\n"+fmt.Sprintf(fetchesEarly, "512KiB"))
	h := w.f.Host(1)
	moved, _ := w.countingMoves(h, func() {
		for range 6 { // Its silences add up to more than repair_after.
			h.Kill()
			rig.Eventually(t, rig.ReadyWithin, "the host has been silent for 2 s", func() error {
				l, err := w.hosts()
				if err == nil && (len(l.Repairs) == 0 || l.Repairs[0].InMs > 10_000) {
					err = rig.ErrNotYet
				}
				return err
			})
			h.Start()
			w.awaitRepair(h, "")
		}
	})
	require.Zero(t, moved)

	moved, had := w.countingMoves(h, func() {
		h.Pause()
		rig.Eventually(t, rig.ReadyWithin, "a new replica is filled", func() error {
			l, err := w.hosts()
			if err == nil && !slices.ContainsFunc(l.Moves, func(m *tierqv1.ReplicaMove) bool {
				return m.Why == "silent" && m.Queue != "" && m.Step == "catch-up"
			}) {
				err = errors.New("none is")
			}
			return err
		})
		h.Resume()
		w.awaitRepair(h, "")
	})
	require.True(t, 0 < moved && moved <= had, "%d of %d", moved, had)
	w.awaitWiped(h)

	h = w.f.Host(2)
	moved, had = w.countingMoves(h, func() {
		h.Kill()
		w.awaitRepair(h, "done")
		h.Restart()
	})
	require.Equal(t, had, moved)
	w.awaitWiped(h)
	w.f.Command(h, "rebalance")
	_, holds := w.seats(h)
	require.NotEmpty(t, holds, "the host serves again")
	w.awaitRest("the rebalance has ended")
	w.finish()
}
