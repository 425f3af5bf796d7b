package movetask

import (
	"cmp"
	"context"
	"slices"
	"time"

	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/route"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

const (
	// lease is how long the messages of a driver that has died stay hidden. It is far below the default dedup window.
	lease = 10 * time.Second
	// settleTimeout bounds the acks and releases of a step, which go on when the driver is told to stop.
	settleTimeout = 2 * time.Second
	ackPause      = 50 * time.Millisecond
	consumerName  = "move-task"
)

// sourceQueue is the default group of a task's source. Each call's context names the tenant.
type sourceQueue struct {
	api.Services
	queue catalog.Queue
}

// group returns a group in each partition that has it, after all changes so far.
func (s sourceQueue) group(ctx context.Context, name string) ([]*tierqv1.Group, error) {
	list, err := route.Call(ctx, s.Groups.ListGroups, &tierqv1.ListGroupsRequest{Queue: s.queue.Name})
	g := named(list.GetGroups(), name)
	switch {
	case g == nil:
		return nil, err
	case len(g.GetPartitions()) > 0:
		return g.GetPartitions(), nil
	}
	return []*tierqv1.Group{g}, nil
}

func named(groups []*tierqv1.Group, name string) *tierqv1.Group {
	if i := slices.IndexFunc(groups, func(g *tierqv1.Group) bool { return g.GetName() == name }); i >= 0 {
		return groups[i]
	}
	return nil
}

// measure writes into a new task what the source holds now.
func (s sourceQueue) measure(ctx context.Context, t *catalog.Task) error {
	// A partition without a quorum would describe an old state.
	if _, err := s.group(ctx, api.DefaultGroup); err != nil {
		return err
	}
	for p := range uint32(len(s.queue.Shards)) {
		out, err := route.Call(ctx, s.Queues.DescribeQueue,
			&tierqv1.DescribeQueueRequest{Name: s.queue.Name, Partition: &p})
		if err != nil {
			return err
		}
		q := out.GetQueue()
		t.Ends = append(t.Ends, q.GetLastAddress())
		if g := named(q.GetGroups(), api.DefaultGroup); g != nil {
			t.ToMove, t.Acked = t.ToMove+g.GetUnfinished(), t.Acked+g.GetAcked()
		} else {
			t.ToMove += q.GetMessages()
		}
	}
	return nil
}

// look returns the group's count of acks, and whether the group has finished every message up to ends.
func (s sourceQueue) look(ctx context.Context, ends []uint64) (acked uint64, finished bool, err error) {
	groups, err := s.group(ctx, api.DefaultGroup)
	open := slices.Clone(ends)
	for _, g := range groups {
		acked += g.GetAcked()
		if p := int(g.GetPartition()); p < len(open) && (g.GetFloor() >= open[p] || g.GetUnfinished() == 0) {
			open[p] = 0
		}
	}
	return acked, err == nil && !slices.ContainsFunc(open, func(end uint64) bool { return end > 0 }), err
}

// receive leases messages so that a lease which runs out counts no attempt. Keys keep their turn, so that the next
// driver gets the messages in doubt first.
func (s sourceQueue) receive(ctx context.Context, most int) ([]*tierqv1.Message, error) {
	out, err := route.Call(ctx, s.Groups.Receive, &tierqv1.ReceiveRequest{
		Queue: s.queue.Name, MaxMessages: uint32(most), MaxBytes: queue.MaxCommandMessageBytes / 2,
		WaitMs: proto.Uint32(0), LeaseMs: proto.Uint64(uint64(lease.Milliseconds())),
		Consumer: consumerName, Forward: true, KeepTurn: true,
	})
	s.release(ctx, out.GetMessages(), true)
	return out.GetMessages(), err
}

// release gives messages back without counting, now or when their leases end. A lease that it misses runs out.
func (s sourceQueue) release(ctx context.Context, messages []*tierqv1.Message, atLeaseEnd bool) {
	if len(messages) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), settleTimeout)
	defer cancel()
	_, _ = route.Call(ctx, s.Groups.Release, &tierqv1.ReleaseRequest{
		Queue: s.queue.Name, Receipts: receipts(messages), Forward: true, AtLeaseEnd: atLeaseEnd,
	})
}

// ack finishes messages, and returns those whose ack is not confirmed, with the reason.
func (s sourceQueue) ack(ctx context.Context, messages []*tierqv1.Message) (open []*tierqv1.Message, err error) {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), settleTimeout)
	defer cancel()
	for open = messages; len(open) > 0; {
		if open, err = s.ackOnce(ctx, open); err != nil && !sleep(ctx, ackPause, nil) {
			break
		}
	}
	return open, err
}

func (s sourceQueue) ackOnce(ctx context.Context, messages []*tierqv1.Message) (open []*tierqv1.Message, _ error) {
	out, err := route.Call(ctx, s.Groups.Ack, &tierqv1.AckRequest{
		Queue: s.queue.Name, Receipts: receipts(messages), Forward: true, AcrossHomes: true,
	})
	if err != nil {
		return messages, err
	}
	for i, result := range out.GetResults() {
		// A message that is unknown was purged, or has expired, since it was published.
		if c := code.Code(result.GetCode()); c != 0 && c != code.UnknownMessage {
			open, err = append(open, messages[i]), cmp.Or[error](err, code.New(c, "%s", result.GetText()))
		}
	}
	return open, err
}

func receipts(messages []*tierqv1.Message) []string {
	out := make([]string, len(messages))
	for i, m := range messages {
		out[i] = m.GetReceipt()
	}
	return out
}
