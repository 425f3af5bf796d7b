//go:build linux

package rig

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// Describe asks the full hosts that run, in turn, until one answers.
func (f *Fleet) Describe(queue string) (*tierqv1.Queue, error) {
	err := errors.New("no full host runs")
	for _, h := range f.Full() {
		if !h.Running() {
			continue
		}
		var q *tierqv1.Queue
		if q, err = h.Describe(queue); err == nil {
			return q, nil
		}
	}
	return nil, err
}

// Describe asks this host to describe a queue.
func (h *Host) Describe(queue string) (*tierqv1.Queue, error) {
	ctx, cancel := context.WithTimeout(context.Background(), CallTime)
	defer cancel()
	res, err := h.Stubs().Queue.DescribeQueue(ctx, connect.NewRequest(&tierqv1.DescribeQueueRequest{Name: queue}))
	if err != nil {
		return nil, fmt.Errorf("host %d: %w", h.ID, err)
	}
	return res.Msg.Queue, nil
}

// LeaderHost waits until a running host says who leads the queue.
func (f *Fleet) LeaderHost(queue string) *Host {
	f.T.Helper()
	var id uint64
	Eventually(f.T, ReadyWithin, "queue "+queue+" has a leader", func() error {
		q, err := f.Describe(queue)
		if err != nil {
			return err
		}
		if id = q.Partitions[0].LeaderHost; id == 0 {
			return ErrNotYet
		}
		return nil
	})
	return f.Host(id)
}

// Group returns one group as the fleet describes it.
func (f *Fleet) Group(queue, name string) (*tierqv1.Group, error) {
	q, err := f.Describe(queue)
	if err != nil {
		return nil, err
	}
	for _, g := range q.Groups {
		if g.Name == name {
			return g, nil
		}
	}
	return nil, fmt.Errorf("queue %s has no group %s", queue, name)
}

// HomeHost waits until a running host says who is the group's home.
func (f *Fleet) HomeHost(queue, name string) *Host {
	f.T.Helper()
	var id uint64
	Eventually(f.T, ReadyWithin, "group "+name+" has a home", func() error {
		g, err := f.Group(queue, name)
		if err != nil {
			return err
		}
		if id = g.HomeHost; id == 0 {
			return ErrNotYet
		}
		return nil
	})
	return f.Host(id)
}

// QueueStats holds what the tests read of /stats.
type QueueStats struct {
	Partitions []struct {
		Here       bool           `json:"here"`
		LeaderHost uint64         `json:"leader_host"`
		Term       uint64         `json:"leader_epoch"`
		Applied    uint64         `json:"applied"`
		Last       uint64         `json:"last_address"`
		Line       uint64         `json:"line"`
		History    uint64         `json:"history_bytes"`
		Counters   map[string]any `json:"counters"`
		Groups     []GroupStats   `json:"groups"`
	} `json:"partitions"`
}

// GroupStats is one group of a partition in /stats.
type GroupStats struct {
	Name     string `json:"name"`
	HomeHost uint64 `json:"home_host"`
	Epoch    uint64 `json:"epoch"`
	Floor    uint64 `json:"floor"`
	Counters struct {
		Assigned, Unfinished, Acked, Dead, Exported, Expired, Purged, Cancelled, Skipped uint64
		Retries, Redriven, DeadTotal, Retrying, Leased                                   uint64
	} `json:"counters"`
}

// Balanced returns an error unless the counters account for every message that was assigned to the group.
func (g GroupStats) Balanced() error {
	c := g.Counters
	sum := c.Unfinished + c.Acked + c.Dead + c.Exported + c.Expired + c.Purged + c.Cancelled + c.Skipped
	if sum != c.Assigned {
		return fmt.Errorf("group %s: %d assigned, but %d accounted for: %+v", g.Name, c.Assigned, sum, c)
	}
	return nil
}

// Stats reads a queue's first partition off h's admin listener.
func (h *Host) Stats(queue string) (*QueueStats, error) {
	body, err := h.Get("/stats?queue=" + h.Fleet.fullName(queue))
	if err != nil {
		return nil, fmt.Errorf("host %d: %w", h.ID, err)
	}
	var s QueueStats
	if err := json.Unmarshal(body, &s); err != nil {
		return nil, fmt.Errorf("host %d: %w", h.ID, err)
	}
	if len(s.Partitions) == 0 || !s.Partitions[0].Here {
		return nil, fmt.Errorf("host %d holds no replica of %s yet", h.ID, queue)
	}
	return &s, nil
}

// Applied returns the applied index of this host's replica of a queue's first partition.
func (h *Host) Applied(queue string) (uint64, error) {
	s, err := h.Stats(queue)
	if err != nil {
		return 0, err
	}
	return s.Partitions[0].Applied, nil
}

// AwaitCaughtUp waits until h has applied what the others had when the wait began.
func (f *Fleet) AwaitCaughtUp(h *Host, queue string) {
	f.T.Helper()
	var target uint64
	for _, o := range f.Full() {
		if o == h || !o.Running() {
			continue
		}
		Eventually(f.T, ReadyWithin, fmt.Sprintf("host %d shows its applied index", o.ID), func() error {
			a, err := o.Applied(queue)
			target = max(target, a)
			return err
		})
	}
	Eventually(f.T, ReadyWithin, fmt.Sprintf("host %d has applied index %d", h.ID, target), func() error {
		a, err := h.Applied(queue)
		if err == nil && a < target {
			err = fmt.Errorf("applied %d", a)
		}
		return err
	})
}

// AwaitTwoCopies waits until the leader says that two full replicas are in sync. From then on the shard outlives the
// loss of the leader's host.
func (f *Fleet) AwaitTwoCopies(queue string) {
	f.T.Helper()
	Eventually(f.T, ReadyWithin, "queue "+queue+" has two data copies", func() error {
		q, err := f.Describe(queue)
		if err != nil {
			return err
		}
		leader := q.Partitions[0].LeaderHost
		if leader == 0 {
			return ErrNotYet
		}
		if q, err = f.Host(leader).Describe(queue); err != nil {
			return err
		}
		if n := q.Partitions[0].DataCopies; n < 2 {
			return fmt.Errorf("%d", n)
		}
		return nil
	})
}

// Digests asks for the digest of every full replica.
func (f *Fleet) Digests(queue string) ([]*tierqv1.ReplicaDigest, error) {
	err := errors.New("no full host runs")
	for _, h := range f.Full() {
		if !h.Running() {
			continue
		}
		ctx, cancel := context.WithTimeout(context.Background(), 2*CallTime)
		var res *connect.Response[tierqv1.ShardDigestResponse]
		res, err = h.Stubs().status.ShardDigest(ctx, connect.NewRequest(&tierqv1.ShardDigestRequest{Queue: queue}))
		cancel()
		if err == nil {
			return res.Msg.Replicas, nil
		}
	}
	return nil, err
}

// AwaitConverged waits until every full replica has the same applied index, and fails at once if two differ there:
// equal index must mean equal state (G7). It returns the digest with its index.
func (f *Fleet) AwaitConverged(queue string) *tierqv1.ReplicaDigest {
	f.T.Helper()
	var out *tierqv1.ReplicaDigest
	Eventually(f.T, ReadyWithin, "the replicas of "+queue+" converge", func() error {
		ds, err := f.Digests(queue)
		if err != nil {
			return err
		}
		if len(ds) != len(f.Full()) {
			return fmt.Errorf("%d of %d replicas", len(ds), len(f.Full()))
		}
		for _, d := range ds {
			switch {
			case d.Error != "":
				return fmt.Errorf("host %d: %s", d.Host, d.Error)
			case d.AppliedIndex != ds[0].AppliedIndex:
				return fmt.Errorf("host %d is at %d, host %d at %d", d.Host, d.AppliedIndex, ds[0].Host,
					ds[0].AppliedIndex)
			case d.Digest != ds[0].Digest:
				f.T.Fatalf("at applied index %d host %d has digest %s and host %d has %s", d.AppliedIndex, d.Host,
					d.Digest, ds[0].Host, ds[0].Digest)
			}
		}
		out = ds[0]
		return nil
	})
	return out
}

// AwaitFinished waits until every full replica says that the group has nothing left to do, and checks their sums.
func (f *Fleet) AwaitFinished(queue, group string, within time.Duration) GroupStats {
	f.T.Helper()
	var last GroupStats
	for _, h := range f.Full() {
		what := fmt.Sprintf("group %s has finished everything, says host %d", group, h.ID)
		Eventually(f.T, within, what, func() error {
			s, err := h.Stats(queue)
			if err != nil {
				return err
			}
			for _, g := range s.Partitions[0].Groups {
				if g.Name != group {
					continue
				}
				if err := g.Balanced(); err != nil {
					f.T.Fatalf("host %d: %v", h.ID, err)
				}
				if g.Counters.Unfinished != 0 {
					return fmt.Errorf("%d unfinished", g.Counters.Unfinished)
				}
				last = g
				return nil
			}
			return fmt.Errorf("no group %s", group)
		})
	}
	return last
}

// Stored returns the number of messages in a queue.
func (f *Fleet) Stored(queue string) uint64 {
	f.T.Helper()
	var n uint64
	Eventually(f.T, ReadyWithin, "queue "+queue+" is described", func() error {
		q, err := f.Describe(queue)
		if err == nil {
			n = q.Messages
		}
		return err
	})
	return n
}

// MustStats is like Host.Stats, but fails the test on an error.
func MustStats(t *testing.T, h *Host, queue string) *QueueStats {
	t.Helper()
	s, err := h.Stats(queue)
	require.NoError(t, err)
	return s
}

// GroupStatsOf returns a group's figures as one host shows them.
func (f *Fleet) GroupStatsOf(h *Host, queue, group string) GroupStats {
	f.T.Helper()
	for _, g := range MustStats(f.T, h, queue).Partitions[0].Groups {
		if g.Name == group {
			return g
		}
	}
	f.T.Fatalf("host %d knows no group %s", h.ID, group)
	return GroupStats{}
}
