package main

import (
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tierq/tierq/node/doctor"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

const queueListHelp = `List the queues. The last three columns are sums over all groups and partitions of a queue,
so a message counts once for each group that has not finished it:

    WAITING    unfinished and not handed out: ready, delayed, retrying, or behind another message of its key.
               In a queue without a group, all stored messages.
    IN_FLIGHT  handed out and not settled. A message counts as waiting if its group's home does not answer.
    DEAD       dead letters.

A queue without a leader shows "-", and null in --json. So do the queues that are left when none has answered for 3s,
or when --timeout ends.`

const (
	// countsPatience is how long the counting goes on after the last answer, unless --timeout is given.
	countsPatience = 3 * time.Second
	// countsAtOnce is high enough that a few queues that hang do not hold up the others.
	countsAtOnce = 32
)

// queueCounts are the last columns of `queue list`.
type queueCounts struct{ waiting, inFlight, dead uint64 }

func countsOf(q *tierqv1.Queue) *queueCounts {
	if len(q.Groups) == 0 {
		return &queueCounts{waiting: q.Messages}
	}
	var n queueCounts
	for _, g := range q.Groups {
		// The two figures come from different hosts, a moment apart.
		n.waiting += g.Unfinished - min(g.Unfinished, g.InFlight)
		n.inFlight += g.InFlight
		n.dead += g.Dead
	}
	return &n
}

// cells are empty for a queue that was not counted.
func (n *queueCounts) cells() []any {
	if n == nil {
		return []any{nil, nil, nil}
	}
	return []any{n.waiting, n.inFlight, n.dead}
}

// countQueues returns the counts of each queue, or nil for a queue that cannot tell now. It names those on stderr.
func (a *app) countQueues(ctx context.Context, c *client.Client, qs []*tierqv1.Queue) []*queueCounts {
	counting, cancel := context.WithCancel(ctx)
	defer cancel()
	patience := a.tryFor(countsPatience)
	giveUp := time.AfterFunc(patience, cancel)
	defer giveUp.Stop()
	counts := make([]*queueCounts, len(qs))
	var calls errgroup.Group
	calls.SetLimit(countsAtOnce)
	for i, listed := range qs {
		if !isCountable(listed) {
			continue
		}
		calls.Go(func() error {
			q, err := c.DescribeQueue(counting, listed.Name)
			if err == nil && q.Id == listed.Id && isCountable(q) {
				counts[i] = countsOf(q)
				giveUp.Reset(patience)
			}
			return nil
		})
	}
	_ = calls.Wait() // No call returns an error.
	if first := slices.Index(counts, nil); first >= 0 && !isCancelled(ctx) {
		missing := len(slices.DeleteFunc(slices.Clone(counts), func(n *queueCounts) bool { return n != nil }))
		a.complain(fmt.Sprintf("%d of %d queues were not counted: see `tierq queue describe %s`, or raise --timeout",
			missing, len(qs), qs[first].Name))
	}
	return counts
}

// isCountable reports whether every partition has a leader and a sound replica. Otherwise sums are stale or partial.
func isCountable(q *tierqv1.Queue) bool {
	return !slices.ContainsFunc(q.Partitions, func(p *tierqv1.Partition) bool {
		return !isLed(p) || p.Stale || doctor.QuorumName(p.QuorumState) == "quarantined"
	})
}
