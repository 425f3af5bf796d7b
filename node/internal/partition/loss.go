package partition

import (
	"context"
	"fmt"
	"time"

	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/outbox"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// sqsCreatedLabel marks a queue that was created through SQS.
const sqsCreatedLabel = "sqs.CreatedTimestamp"

// CountLoss implements api.PreviewFunc, after a barrier. It takes turns with the host's searches.
func (p *Partition) CountLoss(ctx context.Context, turns SearchTurns, r api.Preview) (*tierqv1.Loss, error) {
	meta, groups := p.reader.ReadStats()
	r.Query.Now = max(p.raft.Stamp(), meta.Clock)
	q, number := p.named()
	switch {
	case r.Cancel != nil:
		return p.countCancel(r.Cancel, r.Query.Now)
	case r.FirstGroup && (len(groups) > 0 || meta.Options.Mode != queue.ModeWork):
		return &tierqv1.Loss{}, nil
	case q.Labels[sqsCreatedLabel] != "":
		if r.Query.ThroughSQS = true; meta.Options.Ordering != queue.OrderKey {
			r.Query.AgeHeader = outbox.HeaderFirstPublished
		}
	}
	count, err := p.reader.CountLoss(r.Query)
	if err != nil {
		return nil, p.readFault(err)
	}
	defer count.Close()
	// The count ends early enough for its answer to arrive.
	ctx, cancel := api.WithShareOfTime(ctx, 0.8, time.Minute)
	defer cancel()
	done, err := count.Step()
	for !done && err == nil && ctx.Err() == nil {
		_ = turns.take(ctx, func() { done, err = count.Step() }) // It fails only if ctx has ended.
	}
	loss := &tierqv1.Loss{
		Unfinished: count.Unfinished, Dead: count.Dead, Unmatched: count.Unmatched, Finished: count.Finished,
	}
	if !done {
		loss.Incomplete = fmt.Sprintf("the count of partition %d has run out of time", number)
	}
	return loss, p.readFault(err)
}

func (p *Partition) countCancel(r *api.ChangeDelayed, now queue.Stamp) (*tierqv1.Loss, error) {
	switch m, ok, err := p.reader.Head(r.Address); {
	case err != nil:
		return nil, p.readFault(err)
	case !ok:
		return nil, code.New(code.UnknownMessage, "message %d does not exist: it was finished, purged, cancelled, or "+
			"never published", uint64(r.Address))
	case m.VisibleAt <= now || r.Expected != 0 && r.Expected != m.VisibleAt:
		return nil, code.New(code.Skipped, "message %d has become due, or is due at another time: list the delayed "+
			"messages and decide again", uint64(r.Address))
	}
	return &tierqv1.Loss{Unfinished: 1}, nil
}

// CountLoss is Partition.CountLoss for the messages of the group.
func (g Group) CountLoss(ctx context.Context, turns SearchTurns, r api.Preview) (*tierqv1.Loss, error) {
	r.Query.Group = g.info.ID
	return g.p.CountLoss(ctx, turns, r)
}
