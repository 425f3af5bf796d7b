package movetask

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/refusal"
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
	letters []*tierqv1.Message
	request *tierqv1.PublishRequest
}

// split puts letters into batches, in order. It stops at the first letter without a destination, and returns why.
func (r *run) split(ctx context.Context, letters []*tierqv1.Message) (batches []*batch, _ error) {
	for _, letter := range letters {
		to, err := r.destination(ctx, cmp.Or(r.task.Destination, ownSource(letter)))
		if err != nil {
			return batches, err
		}
		out := moved(letter, r.source.queue.Shards[letter.GetPartition()], to)
		p, _ := out.PartitionOf(uint32(len(to.Shards)))
		if letter.GetPriority() != 0 && r.takesPriorities(to, p) {
			out.Priority = letter.GetPriority()
		}
		i := slices.IndexFunc(batches, func(b *batch) bool {
			return b.request.Queue == to.Name && b.request.GetPartition() == p
		})
		if i < 0 {
			i = len(batches)
			batches = append(batches,
				&batch{request: &tierqv1.PublishRequest{Queue: to.Name, Partition: &p, Atomic: true}})
		}
		b := batches[i]
		b.letters, b.request.Messages = append(b.letters, letter), append(b.request.Messages, out)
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

// ownSource names the queue that a dead letter came from; "" if the message does not say.
func ownSource(letter *tierqv1.Message) string {
	for _, h := range letter.GetHeaders() {
		if h.GetName() == outbox.HeaderQueue {
			return string(h.GetValue())
		}
	}
	return ""
}

// moved makes the message for a destination. The zero byte keeps its dedup id apart from those that SQS allows.
func moved(letter *tierqv1.Message, shard uint64, to catalog.Queue) *tierqv1.OutMessage {
	out := &tierqv1.OutMessage{
		Body: letter.GetBody(), Key: letter.GetKey(),
		DedupId: fmt.Appendf(nil, "\x00move/%d/%d", shard, letter.GetAddress()),
	}
	for _, h := range letter.GetHeaders() {
		if isOwnHeader(h) {
			out.Headers = append(out.Headers, h)
		}
	}
	if seconds, err := strconv.ParseUint(to.Labels[delayLabel], 10, 32); err == nil {
		out.DelayMs = seconds * 1000
	}
	return out
}

// isOwnHeader says whether a letter had a header before it died.
func isOwnHeader(h *tierqv1.Header) bool {
	return !strings.HasPrefix(h.GetName(), "tierq-dead-") && !strings.HasPrefix(h.GetName(), "tierq-first-")
}

// publish stores a batch whole. After an error that is no refusal, the batch may be stored.
func (r *run) publish(ctx context.Context, b *batch) error {
	out, err := route.Call(ctx, r.Services.Queues.Publish, b.request)
	for _, result := range out.GetResults() {
		if c := code.Code(result.GetCode()); c != 0 && (err == nil || code.Is(err, code.AtomicRefused)) {
			err = code.New(c, "%s", result.GetText())
		}
	}
	if err == nil {
		return nil
	}
	switch e := refusal.Of(err); e.Code {
	case code.TooLarge, code.BatchTooLarge, code.DelayTooLong, code.InvalidArgument:
		if len(b.letters) == 1 {
			return failure(e.Code.String())
		}
	}
	return err
}
