package message

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// leastPatience is how long a partition may take to answer even with --wait 0.
const leastPatience = 2 * time.Second

// askMissedPartitions follows a receive over all partitions that has ended empty. Such a receive passes over a
// partition without a home, so this function asks each partition that may still have messages by its number. It waits
// for them up to patience, and warns of those that have not answered by then.
func (r *receiver) askMissedPartitions(ctx context.Context, patience time.Duration) error {
	missed, err := r.missedPartitions(ctx, patience)
	if err != nil && ctx.Err() == nil && isUnanswered(err) {
		r.a.Note("warning: a partition does not answer, so messages may be left out: " + cli.ErrorLine(code.Of(err)))
	}
	r.f.wait = 0
	end := time.Now().Add(patience)
	var left []uint32
	for _, p := range missed {
		switch err := r.drain(ctx, p, end); {
		case err == nil, code.Is(err, code.GroupPaused, code.ConsumerLimit, code.UnknownGroup):
		case ctx.Err() == nil && isUnanswered(err):
			left = append(left, p)
		default:
			return err
		}
	}
	if len(left) > 0 {
		r.a.Note(fmt.Sprintf("warning: %d partitions, such as partition %d, have not answered within %s, and their "+
			"messages are left out: repeat the command", len(left), left[0], patience))
	}
	return nil
}

func isUnanswered(err error) bool { return isTemporary(err) || code.Is(err, code.DeadlineExceeded) }

// missedPartitions lists the partitions that have messages for the group, or that cannot tell. It lists none for a
// queue with one partition, because a receive there fails if the partition does not answer.
func (r *receiver) missedPartitions(ctx context.Context, patience time.Duration) (missed []uint32, _ error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	if at, err := r.c.LocateQueue(ctx, r.queue); err != nil || len(at.Partitions) < 2 {
		return nil, err
	}
	q, err := r.c.DescribeQueue(ctx, r.queue)
	if err != nil {
		return nil, err
	}
	settled := map[uint32]bool{}
	if i := slices.IndexFunc(q.Groups, func(g *tierqv1.Group) bool {
		return g.Name == r.f.group || r.f.group == "" && g.Name == queue.DefaultGroup
	}); i >= 0 {
		for _, g := range q.Groups[i].Partitions {
			homeKnows := g.HomeHost != 0 && !g.HomeUnheard
			settled[g.Partition] = g.Unfinished == 0 || homeKnows && g.Account.GetReady() <= g.Account.GetThrottled()
		}
	}
	for _, p := range q.Partitions {
		if empty, hasGroup := settled[p.Number]; p.Stale || !empty && (hasGroup || !p.Cold) {
			missed = append(missed, p.Number)
		}
	}
	return missed, nil
}

// drain receives from one partition until it is empty or --max is reached. It repeats a failed receive until end.
func (r *receiver) drain(ctx context.Context, partition uint32, end time.Time) error {
	for refusals := 0; r.received < r.f.max; {
		try, cancel := context.WithTimeout(ctx, max(time.Until(end), time.Second))
		// With a minimum index, a new home that may not deliver yet refuses the receive instead of answering it empty.
		n, err := r.round(try, &partition, 1)
		cancel()
		switch {
		case n > 0 && err == nil:
		case n == 0 && isTemporary(err) && !code.Is(err, code.GroupPaused, code.ConsumerLimit) &&
			ctx.Err() == nil && time.Now().Before(end):
			backOff(ctx, code.Of(err), refusals)
			refusals++
		default:
			return err
		}
	}
	return nil
}
