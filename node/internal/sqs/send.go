package sqs

import (
	"context"
	"slices"

	"github.com/tierq/tierq/node/internal/apierror"
	"github.com/tierq/tierq/node/internal/sqs/wire"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

func (c *call) sendMessage(ctx context.Context) (any, error) {
	q, err := c.queue(ctx)
	if err != nil {
		return nil, err
	}
	if limit := q.sizeLimit(); sizeOf(&c.Entry) > limit {
		return nil, wire.InvalidParameterValue.With(
			"One or more parameters are invalid. Reason: Message must be shorter than %d bytes.", limit)
	}
	o := &outgoing{entry: &c.Entry}
	if err := c.prepare(q, o); err != nil {
		return nil, err
	}
	return &o.done, c.send(ctx, q, []*outgoing{o})
}

func (q target) sizeLimit() int { return min(int(q.number(maximumSize)), int(q.Options.MaxBodyBytes)) }

func (c *call) sendBatch(ctx context.Context) (any, error) {
	q, err := c.queue(ctx)
	if err != nil {
		return nil, err
	}
	if err := c.checkSendBatch(q); err != nil {
		return nil, err
	}
	all, limit := make([]outgoing, len(c.Entries)), q.sizeLimit()
	var valid []*outgoing
	for i := range all {
		o := &all[i]
		if o.entry = &c.Entries[i]; sizeOf(o.entry) > limit {
			o.err = wire.InvalidParameterValue.With(
				"One or more parameters cannot be validated. Reason: Message must be shorter than %d bytes.", limit)
		} else if o.err = c.prepare(q, o); o.err == nil {
			valid = append(valid, o)
		}
	}
	if err := c.send(ctx, q, valid); err != nil {
		return nil, err
	}
	return c.batchOf(func(i int) outcome { return all[i].outcome }), nil
}

// checkSendBatch finds the faults for which AWS refuses a whole batch.
func (c *call) checkSendBatch(q target) error {
	if err := c.checkEntries(); err != nil {
		return err
	}
	size := 0
	for i := range c.Entries {
		e := &c.Entries[i]
		if q.fifo() && e.MessageGroupID == nil {
			return wire.InvalidParameterValue.With("The request must contain the parameter MessageGroupId.")
		}
		if err := q.lacksDedupID(e); err != nil {
			return err
		}
		size += sizeOf(e)
	}
	if size > maxMessageBytes {
		return wire.BatchRequestTooLong.With(
			"Batch requests cannot be longer than %d bytes. You have sent %d bytes.", maxMessageBytes, size)
	}
	return nil
}

// part is what one publish stores, all or nothing.
type part struct {
	partition *uint32 // nil: any
	messages  []*outgoing
	bytes     int
}

// partsOf splits messages by partition, and again if they exceed one command. Each partition keeps their order.
func partsOf(messages []*outgoing, partitions uint32) (parts []*part) {
	open := map[int]*part{}
	for _, o := range messages {
		number, keyed := o.message.PartitionOf(partitions)
		slot, partition := int(number), &number
		if !keyed && partitions > 1 {
			slot, partition = -1, nil
		}
		p, size := open[slot], o.storedBytes()
		if p == nil || p.bytes+size > queue.MaxCommandMessageBytes {
			p = &part{partition: partition}
			open[slot], parts = p, append(parts, p)
		}
		p.messages, p.bytes = append(p.messages, o), p.bytes+size
	}
	return parts
}

// send stores messages. It stops at the first part that fails, so that no message overtakes another. SDKs repeat only a
// request that fails as a whole, and a repeat doubles what a standard queue has stored already. So a standard queue
// with stored parts fails the other entries one by one, and otherwise send returns the error.
func (c *call) send(ctx context.Context, q target, messages []*outgoing) error {
	parts := partsOf(messages, uint32(len(q.Shards)))
	for i, p := range parts {
		err := c.store(ctx, &q, p)
		if err == nil {
			continue
		}
		if i == 0 || q.fifo() {
			return err
		}
		for _, p := range parts[i:] {
			for _, o := range p.messages {
				o.err = err
			}
		}
		break
	}
	return nil
}

// store publishes a part until no passing fault is in its way. A repeat stores nothing twice: a FIFO queue has dedup
// ids, and a standard queue gets a producer's seqs.
func (c *call) store(ctx context.Context, q *target, p *part) error {
	m := &tierqv1.PublishRequest{Queue: q.Name, Partition: p.partition, Atomic: true}
	for _, o := range p.messages {
		m.Messages = append(m.Messages, o.message)
	}
	// A publish gets all of the call's time, because a repeat of one that is only slow would add to the load.
	if q.fifo() {
		return persist(ctx, func(context.Context) error { return c.publish(ctx, q, p, m) })
	}
	from := c.producers.take()
	defer c.producers.put(from)
	unknown := false // an attempt may have stored the messages, so partition and seqs must stay
	attempt := func() error {
		if !unknown {
			if from.number(m); p.partition == nil {
				m.Partition = new(c.Services.Turn(ctx, q.Name, len(q.Shards)))
			}
		}
		err := c.publish(ctx, q, p, m)
		unknown = unknown || err != nil && apierror.Of(err).Effect != code.EffectNone
		return err
	}
	return persist(ctx, func(context.Context) error {
		err := attempt()
		if refused(err, code.ProducerEpochStale) { // The partition was restored, and wants a new epoch.
			unknown = false
			return attempt()
		}
		return err
	})
}

func (c *call) publish(ctx context.Context, q *target, p *part, m *tierqv1.PublishRequest) error {
	if q.fifo() {
		for _, o := range p.messages {
			o.message.DedupId = q.dedupID(string(o.message.Key), o.dedup)
		}
	}
	resp, err := once(ctx, c.Services.Queues.Publish, m)
	if err != nil {
		return err
	}
	results := resp.GetResults()
	for _, r := range results {
		if why := code.Code(r.GetCode()); why != 0 && why != code.AtomicRefused {
			return code.New(why, "%s", r.GetText())
		}
	}
	if q.fifo() && slices.ContainsFunc(results, (*tierqv1.PublishResult).GetDuplicate) {
		if err := c.checkNotPurged(ctx, q); err != nil {
			return err
		}
	}
	fleet := c.Catalog.View().Fleet()
	for i, o := range p.messages {
		at := place{resp.GetShard(), results[i].GetAddress()}
		if o.done.MessageID = at.messageID(fleet); q.fifo() {
			o.done.SequenceNumber = at.sequenceNumber()
		}
	}
	return nil
}

// checkNotPurged asks for another publish, with q renewed, if this host did not know of the last purge. The original
// of a duplicate may be gone then.
func (c *call) checkNotPurged(ctx context.Context, q *target) error {
	now, err := c.find(ctx, q.Name)
	if err != nil || now.Labels[purgedLabel] == q.Labels[purgedLabel] {
		return err
	}
	*q = now
	return code.New(code.MutationFenced, "the queue was purged meanwhile")
}
