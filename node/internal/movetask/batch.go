package movetask

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/apierror"
	"github.com/tierq/tierq/node/internal/route"
	"github.com/tierq/tierq/node/outbox"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// delayLabel is the label of a destination that delays its messages, in decimal seconds.
const delayLabel = "sqs.DelaySeconds"

// failure is an error that ends a task. Its text is Task.Failure.
type failure string

func (f failure) Error() string { return string(f) }

// batch is the messages of one step for one partition of one destination. The publish is atomic, so no message passes
// an earlier one of its key.
type batch struct {
	letters   []*tierqv1.Message
	to        catalog.Queue
	partition uint32
	messages  []queue.Message // as for a publish with Whole
}

// split puts letters into batches, in order. It stops at the first letter without a destination, and returns why.
func (r *run) split(ctx context.Context, letters []*tierqv1.Message) (batches []*batch, _ error) {
	for _, letter := range letters {
		m := messageOf(letter)
		to, err := r.destination(ctx, cmp.Or(r.task.Destination, outbox.Source(m.Headers)))
		if err != nil {
			return batches, err
		}
		m = moved(m, to)
		m.Origin = letter.IdempotencyKeyIn(r.source.queue.Name)
		// The zero byte keeps the id apart from those that SQS allows.
		m.DedupID = fmt.Appendf(nil, "\x00move/%d/%d",
			r.source.queue.Shards[letter.GetPartition()], letter.GetAddress())
		p := partitionOfMoved(&m, to)
		i := slices.IndexFunc(batches, func(b *batch) bool { return b.to.ID == to.ID && b.partition == p })
		if i < 0 {
			i, batches = len(batches), append(batches, &batch{to: to, partition: p})
		}
		b := batches[i]
		b.letters, b.messages = append(b.letters, letter), append(b.messages, m)
	}
	return batches, nil
}

func (r *run) destination(ctx context.Context, name string) (catalog.Queue, error) {
	if !catalog.ValidName(name) {
		return catalog.Queue{}, failure(FailureNoSource)
	}
	if !api.Grants(r.task.Grants).Allow(api.RoleProduce, name) {
		return catalog.Queue{}, failure(FailureNotPermitted)
	}
	q, err := r.Member.Queue(ctx, name)
	if code.Is(err, code.UnknownQueue) {
		return q, failure(FailureNoDestination)
	}
	return q, err
}

// takesPriorities says whether a partition would take a message with a priority. A refusal would end the task.
func (r *run) takesPriorities(to catalog.Queue, partition uint32) bool {
	older, unheard := r.Member.Behind(to.Shards[partition], queue.LevelLimits)
	return to.Options.Ordering != queue.OrderKey && older == 0 && unheard == 0
}

// moved makes the message for a destination: as it was when it died there, or else before it first died.
func moved(letter queue.Message, to catalog.Queue) queue.Message {
	m, from := outbox.Original(letter), outbox.Source(letter.Headers)
	for hops := 1; from != to.Name && outbox.Source(m.Headers) != "" && hops < outbox.MaxHops; hops++ {
		m, from = outbox.Original(m), outbox.Source(m.Headers)
	}
	switch ttl := queue.Stamp(to.Options.TTLMs); {
	case outbox.OfSQS(m.Headers): // As in SQS, its retention and its count of receives begin anew.
		m.ExpiresAt = 0
		m.Headers = slices.DeleteFunc(m.Headers, func(h queue.Header) bool {
			return h.Name == outbox.HeaderAttempts || h.Name == outbox.HeaderEarlierAttempts
		})
	case from != to.Name && (m.ExpiresAt == queue.EndlessLife || ttl == 0 || m.ExpiresAt < ttl):
		m.ExpiresAt = 0 // That life may have been the other queue's.
	}
	return m
}

// delayMs is the delay that the destination gives to its messages.
func (b *batch) delayMs() uint64 {
	if seconds, err := strconv.ParseUint(b.to.Labels[delayLabel], 10, 32); err == nil {
		return seconds * 1000
	}
	return 0
}

// publishWhole publishes under the tenant's quotas. The dedup ids last a day and enter backups, so they name the task.
func (r *run) publishWhole(ctx context.Context, b *batch) error {
	var due queue.Stamp
	if delay := b.delayMs(); delay > b.to.Options.MaxDelayMs {
		return code.New(code.DelayTooLong, "")
	} else if delay > 0 {
		now, err := r.Now()
		if err != nil {
			return err
		}
		due = now + queue.Stamp(delay)
	}
	if err := r.Admit(ctx, len(b.messages)); err != nil {
		return err
	}
	p := queue.Publish{Whole: true, Atomic: true}
	for _, m := range b.messages {
		m.VisibleAt, m.DedupID = max(m.VisibleAt, due), fmt.Appendf(nil, "%s/%d", m.DedupID, r.task.ID)
		p.Messages = append(p.Messages, m)
	}
	_, err := r.carryTo(ctx, b.to, b.partition, p)
	return err
}

// publishPlain publishes by the public call, which an older host takes too.
func (r *run) publishPlain(ctx context.Context, b *batch) error {
	messages, err := r.withoutTimes(b.messages, b.to)
	if err != nil {
		return err
	}
	request := &tierqv1.PublishRequest{Queue: b.to.Name, Partition: &b.partition, Atomic: true}
	for _, m := range messages {
		out := &tierqv1.OutMessage{Body: m.Body, Key: m.Key, DedupId: m.DedupID, DelayMs: b.delayMs()}
		if m.Priority != 0 && r.takesPriorities(b.to, b.partition) {
			out.Priority = uint32(m.Priority)
		}
		for _, h := range m.Headers {
			out.Headers = append(out.Headers, &tierqv1.Header{Name: h.Name, Value: h.Value})
		}
		request.Messages = append(request.Messages, out)
	}
	out, err := route.Call(ctx, r.Services.Queues.Publish, request)
	for _, result := range out.GetResults() {
		if c := code.Code(result.GetCode()); c != 0 && (err == nil || code.Is(err, code.AtomicRefused)) {
			err = code.New(c, "%s", result.GetText())
		}
	}
	return err
}

// publish stores all of a batch or nothing. After an error that is no refusal, the batch may be stored.
func (r *run) publish(ctx context.Context, b *batch) error {
	publish := r.publishPlain
	if r.returnsWhole() {
		publish = r.publishWhole
	}
	err := publish(ctx, b)
	if err == nil {
		return nil
	}
	switch e := apierror.Of(err); e.Code {
	case code.TooLarge, code.BatchTooLarge, code.DelayTooLong, code.InvalidArgument:
		if len(b.letters) == 1 {
			return failure(e.Code.String())
		}
	}
	return err
}

// partitionOfMoved chooses a partition as a publish does. The run of a schedule goes to that schedule's partition,
// where skip_if_pending sees it.
func partitionOfMoved(m *queue.Message, to catalog.Queue) uint32 {
	if slices.ContainsFunc(m.Headers, func(h queue.Header) bool { return h.Name == tierqv1.ScheduleHeader }) {
		return api.PartitionOfSchedule(string(m.Key), to.Options.Ordering, len(to.Shards))
	}
	p, _ := (&tierqv1.OutMessage{Key: m.Key, DedupId: m.DedupID}).PartitionOf(uint32(len(to.Shards)))
	return p
}
