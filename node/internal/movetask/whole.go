package movetask

import (
	"cmp"
	"context"
	"slices"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// content is a message that was browsed or received.
type content interface {
	GetKey() []byte
	GetHeaders() []*tierqv1.Header
	GetBody() []byte
	GetPriority() uint32
}

func messageOf(c content) queue.Message {
	m := queue.Message{Key: c.GetKey(), Body: c.GetBody(), Priority: uint8(c.GetPriority())}
	for _, h := range c.GetHeaders() {
		m.Headers = append(m.Headers, queue.Header{Name: h.GetName(), Value: h.GetValue()})
	}
	return m
}

// bringPast gives a copy the idempotency key and the history of its original in a queue.
func bringPast(m *queue.Message, from string, original *tierqv1.BrowsedMessage) {
	id := tierqv1.JobID{Queue: from, Partition: original.GetPartition(), Address: original.GetAddress(),
		PublishedUnixMs: original.GetPublishedUnixMs()}
	m.Bring(from, cmp.Or(original.GetIdempotencyKey(), id.String()), original.GetHistory())
}

// returnsWhole says whether every host takes a publish with Whole.
//
// That needs format level 8.
func (o Options) returnsWhole() bool { return o.Member.View().Reached(catalog.LevelKeep) }

// withoutTimes readies letters for a fleet with an older host. It refuses if a letter would come early, expire early,
// or push out another message.
func (o Options) withoutTimes(letters []queue.Message, to catalog.Queue) ([]queue.Message, error) {
	now, _ := o.Now() // Without a time, no delay is over.
	life := cmp.Or(queue.Stamp(to.Options.TTLMs), queue.EndlessLife)
	letters = slices.Clone(letters)
	for i := range letters {
		m := &letters[i]
		if to.Options.Overflow == queue.OverflowDropOldest || m.VisibleAt > now || m.ExpiresAt > life {
			return nil, code.New(code.LimitReached, "an older host would drop messages of queue %s, or lose the "+
				"times of its dead letters: finish the upgrade of the fleet", to.Name)
		}
		m.VisibleAt, m.ExpiresAt = 0, 0
	}
	return letters, nil
}

// carryTo publishes letters in a partition. It returns the ids of those that are stored, and why the next one is not.
func (o Options) carryTo(ctx context.Context, to catalog.Queue, partition uint32, p queue.Publish) ([]string, error) {
	res, err := o.Carry(ctx, to.Shards[partition], &queue.Enqueue{Stamp: 1, Publishes: []queue.Publish{p}})
	if err != nil {
		return nil, err
	}
	var stored []string
	c := res.Publishes[0].Code
	for _, m := range res.Publishes[0].Messages {
		if c = m.Code; c != code.OK {
			break
		}
		stored = append(stored, queue.JobID(to.Name, partition, m.Address))
	}
	switch {
	case c == code.OK:
		return stored, nil
	case c == code.UnknownGroup:
		return stored, code.New(c, "partition %d of queue %s has no group %s: create the group, and redrive again",
			partition, to.Name, p.Only)
	case c == code.QueueFull && to.Options.Overflow == queue.OverflowDropOldest:
		return stored, code.New(c, "partition %d of queue %s is full or nearly so, and a redrive drops nothing: "+
			"consume from it, or raise its limits", partition, to.Name)
	case c == code.QueueFull:
		return stored, code.New(c, "partition %d of queue %s is full: consume from it, or raise its limits",
			partition, to.Name)
	}
	return stored, &code.Error{Code: c, Effect: code.EffectNone}
}
