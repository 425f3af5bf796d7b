package queue

import (
	"context"
	"fmt"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/cmd/tierq/internal/view"
	"github.com/tierq/tierq/internal/advice"
	"github.com/tierq/tierq/node/doctor"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

const queueListHelp = "List the queues with their message counts.\n" +
	"BACKLOG is the number of unfinished messages in the group that is furthest behind. For a work queue\n" +
	"without a group, BACKLOG counts all messages.\n\n" +
	"READY, IN_FLIGHT, RETRYING, DELAYED, BLOCKED and DEAD are totals over all groups, so a message\n" +
	"counts once for each group that has not finished it. `tierq group lag --help` defines these states.\n\n" +
	"In a pipe and in --json, RETRYING is named IN_BACKOFF. There, WAITING is the sum of the ready,\n" +
	"retrying, delayed and blocked messages, or all stored messages of a queue without a group.\n\n" +
	"A queue that could not be counted shows \"-\", or null in --json. That happens if the queue has no\n" +
	"leader, if no queue has answered for 3s, or if --timeout ends."

const (
	// countsIdleTimeout is how long countQueues waits for another response before it gives up on the remaining queues.
	// --timeout replaces it.
	countsIdleTimeout = 3 * time.Second
	// countsAtOnce is the number of queues that are counted concurrently. It is high enough that a few hanging queues
	// do not delay the others.
	countsAtOnce = 32
)

// queueCounts holds one queue's message counts, which are the last columns of `tierq queue list`.
type queueCounts struct {
	waiting, inFlight, dead, backlog uint64
	// sum adds up the messages of all groups by state. It is nil if the host has not reported the states of some group.
	sum *tierqv1.GroupAccount
}

func countsOf(q *tierqv1.Queue) *queueCounts {
	n := &queueCounts{sum: &tierqv1.GroupAccount{}}
	if len(q.Groups) == 0 {
		if n.waiting = q.Messages; q.Options.GetMode() != tierqv1.QueueMode_QUEUE_MODE_LOG {
			n.backlog = q.Messages
		}
	}
	for _, g := range q.Groups {
		// Guard against underflow: the two counts come from different hosts at slightly different times, so InFlight
		// can exceed Unfinished.
		n.waiting += g.Unfinished - min(g.Unfinished, g.InFlight)
		n.inFlight += g.InFlight
		n.dead += g.Dead
		n.backlog = max(n.backlog, g.Unfinished)
		if a := g.Account; a == nil || n.sum == nil {
			n.sum = nil
		} else {
			n.sum.Ready += a.Ready
			n.sum.Retrying += a.Retrying
			n.sum.Delayed += a.Delayed
			n.sum.Blocked += a.Blocked
		}
	}
	return n
}

// addQueueCounts appends the count columns to a table with one row for each queue. A queue that was not counted gets
// empty cells.
func addQueueCounts(t *cli.Table, counts []*queueCounts) {
	t.Terminal = &cli.TerminalView{
		First:   slices.Concat(t.Columns, []string{"BACKLOG"}, view.StatesInOrder),
		Headers: map[string]string{"WAITING": "", "IN_BACKOFF": "RETRYING"},
	}
	t.Columns = slices.Concat(t.Columns, []string{"WAITING", "IN_FLIGHT", "DEAD", "BACKLOG"}, view.StateColumns)
	for i, n := range counts {
		if n == nil {
			t.Rows[i] = append(t.Rows[i], make([]any, len(t.Columns)-len(t.Rows[i]))...)
		} else {
			t.Rows[i] = slices.Concat(t.Rows[i], []any{n.waiting, n.inFlight, n.dead, n.backlog},
				view.StateCells(n.sum))
		}
	}
}

// countQueues fetches the message counts of the queues concurrently. The result has nil for each queue that cannot be
// counted now. A note on stderr says how many such queues there are, and names the first.
func countQueues(ctx context.Context, a *cli.App, c *client.Client, qs []*tierqv1.Queue) []*queueCounts {
	counting, cancel := context.WithCancel(ctx)
	defer cancel()
	timeout := a.TimeoutOr(countsIdleTimeout)
	giveUp := time.AfterFunc(timeout, cancel)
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
				giveUp.Reset(timeout)
			}
			return nil
		})
	}
	_ = calls.Wait() // The goroutines always return nil.
	if first := slices.Index(counts, nil); first >= 0 && !cli.IsCancelled(ctx) {
		missing := len(slices.DeleteFunc(slices.Clone(counts), func(n *queueCounts) bool { return n != nil }))
		a.Note(fmt.Sprintf("%d of %d queues were not counted: see %s, or raise --timeout",
			missing, len(qs), advice.Command("tierq queue describe %s", qs[first].Name)))
	}
	return counts
}

// isCountable reports whether every partition of q has a confirmed leader and is not quarantined. Otherwise the queue's
// totals would be out of date or incomplete.
func isCountable(q *tierqv1.Queue) bool {
	return !slices.ContainsFunc(q.Partitions, func(p *tierqv1.Partition) bool {
		return !cli.HasLeader(p) || p.Stale || doctor.QuorumName(p.QuorumState) == "quarantined"
	})
}
