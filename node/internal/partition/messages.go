package partition

import (
	"cmp"
	"context"

	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// maxAnswerBytes bounds what is read for one answer, but for the last message. The API cuts the answer to size.
const maxAnswerBytes = 4 << 20

// Browse reads stored messages, and returns the address to go on from.
func (p *Partition) Browse(ctx context.Context, r api.Browse) ([]queue.StoredMessage, queue.Address, error) {
	// A call of the state may come to its bound of reads before it has met a message: go on while there is time.
	for from := r.From; ; {
		list, next, err := p.reader.Browse(from, r.Limit, r.MaxBytes)
		if err != nil || len(list) > 0 || next == 0 || ctx.Err() != nil {
			return list, next, p.readFault(err)
		}
		from = next
	}
}

// LookupPublish says what became of a publish, and whether its message is still stored.
func (p *Partition) LookupPublish(r api.LookupPublish) (queue.PublishLookup, bool, error) {
	found, err := p.reader.LookupPublish(r.Producer, r.Seq)
	if err != nil || found.Address == 0 {
		return found, false, p.readFault(err)
	}
	_, exists, err := p.reader.Message(found.Address)
	return found, exists, p.readFault(err)
}

// Job reads the state and the history of one message.
func (p *Partition) Job(a queue.Address) (queue.Job, error) {
	meta := p.reader.Meta()
	if a > meta.Last {
		return queue.Job{}, code.New(code.UnknownMessage, "id: partition %d has had only %d messages: check the id, and "+
			"whether the queue was deleted and created again", meta.Options.Partition, uint64(meta.Last))
	}
	job, err := p.reader.Job(a, cmp.Or(p.raft.Stamp(), meta.Clock))
	return job, p.readFault(err)
}

// Purge runs at the leader's host, one purge at a time, so that it can tell how many messages went.
func (p *Partition) Purge(ctx context.Context, r api.PurgeQueue) (api.PurgeReply, error) {
	if err := p.raft.ReadIndex(ctx); err != nil {
		return api.PurgeReply{}, err
	}
	select {
	case p.purging <- struct{}{}:
		defer func() { <-p.purging }()
	case <-ctx.Done():
		return api.PurgeReply{}, &code.Error{Code: code.DeadlineExceeded, Effect: code.EffectNone, Cause: ctx.Err()}
	}
	before := p.reader.Meta()
	to := min(r.To, before.Last)
	if r.All {
		to = before.Last
	}
	if to == 0 {
		return api.PurgeReply{}, nil
	}
	_, err := p.carried(ctx, &queue.Retention{Stamp: p.raft.Stamp(), OperationID: Operation(r.OperationID), PurgeTo: to})
	if code.Is(err, code.MutationFenced) && r.All && r.OperationID != 0 {
		// The purge was done under this id, when another message was the last one.
		return api.PurgeReply{Repeated: true}, p.awaitHomes(ctx, p.reader.Groups()...)
	}
	if err != nil {
		return api.PurgeReply{}, err
	}
	reply := api.PurgeReply{Purged: p.reader.Meta().Counters.Purged - before.Counters.Purged, To: to}
	return reply, p.awaitHomes(ctx, p.reader.Groups()...)
}

// HistoryBytes returns how much of their bound the histories of failed attempts use.
func (p *Partition) HistoryBytes() uint64 { return p.reader.HistoryBytes() }
