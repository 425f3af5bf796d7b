package api

import (
	"context"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/node/internal/route"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// ClaimIdle asks a group's home for what other consumers hold and do nothing with. Lease is nil for the group's own.
type ClaimIdle struct {
	Queue     string
	Partition Partition
	Group     string
	Consumer  string
	MinIdle   time.Duration
	Max       int
	MaxBytes  int
	Lease     *time.Duration
	// StrictMaxBytes applies MaxBytes to the first message too.
	StrictMaxBytes bool
}

// Claimed is what a claim brought.
type Claimed struct {
	Deliveries []Delivery
	Dead       int
	Skipped    int
	Epoch      queue.Epoch
}

// ClaimIdle is forwarded to the home. Partitions are claimed from one after the other: how many are wanted of the next
// depends on the last.
func (s groupService) ClaimIdle(ctx context.Context, req *connect.Request[tierqv1.ClaimIdleRequest]) (*connect.Response[tierqv1.ClaimIdleResponse], error) {
	size := emptyAnswer(req.Header())
	return s.claimInto(ctx, req.Msg, &size)
}

// claimInto claims what an answer of this size has room for.
func (s groupService) claimInto(ctx context.Context, m *tierqv1.ClaimIdleRequest,
	size *answerSize) (*connect.Response[tierqv1.ClaimIdleResponse], error) {
	r, err := claimIdle(m)
	if err != nil {
		return nil, err
	}
	r.MaxBytes = min(r.MaxBytes, size.payloadRoom(r.Max))
	each := func(ctx context.Context, m *tierqv1.ClaimIdleRequest, n int) (*tierqv1.ClaimIdleResponse, error) {
		return s.claimFromEach(ctx, m, r, n, size)
	}
	m = proto.CloneOf(m)
	m.MaxBytes = uint32(r.MaxBytes)
	return route.All(ctx, s.router, m, each, func() (*tierqv1.ClaimIdleResponse, error) {
		return s.claimFromOne(ctx, m, r, size)
	})
}

func (s groupService) claimFromOne(ctx context.Context, m *tierqv1.ClaimIdleRequest, r ClaimIdle,
	size *answerSize) (*tierqv1.ClaimIdleResponse, error) {
	resp, err := route.One(ctx, s.router, m, func() (*tierqv1.ClaimIdleResponse, error) {
		got, err := s.backend.ClaimIdle(ctx, r)
		return &tierqv1.ClaimIdleResponse{
			Messages:     protoMessages(got.Deliveries, r.Queue, r.Partition),
			DeadLettered: uint32(got.Dead), Skipped: uint32(got.Skipped), Epoch: uint64(got.Epoch),
		}, err
	})
	if err != nil {
		return nil, err
	}
	// A rest remains only in JSON, or if the home runs a version without strict_max_bytes.
	out := resp.Msg
	taken, rest := fit(size, out.Messages)
	s.giveBack(ctx, r.Queue, r.Group, rest)
	out.Messages, out.Skipped = taken, out.Skipped+uint32(len(rest))
	return out, nil
}

// claimFromEach claims from n partitions. A partition that fails ends it; what was claimed until then is returned, since
// an error would leave it to nobody.
func (s groupService) claimFromEach(ctx context.Context, m *tierqv1.ClaimIdleRequest, r ClaimIdle, n int,
	size *answerSize) (*tierqv1.ClaimIdleResponse, error) {
	out := &tierqv1.ClaimIdleResponse{}
	bytes := r.MaxBytes
	for p := range n {
		left := r.Max - len(out.Messages)
		if left <= 0 || bytes <= 0 || size.payloadRoom(left) <= 0 {
			break
		}
		one := route.InPartition(m, uint32(p))
		one.MaxMessages, one.MaxBytes = uint32(left), uint32(bytes)
		one.StrictMaxBytes = r.StrictMaxBytes || len(out.Messages) > 0
		resp, err := s.claimInto(ctx, one, size)
		if err != nil {
			if len(out.Messages)+int(out.DeadLettered) > 0 {
				break
			}
			return nil, err
		}
		out.Messages = append(out.Messages, resp.Msg.GetMessages()...)
		bytes -= route.Payload(resp.Msg.GetMessages()...)
		out.DeadLettered += resp.Msg.GetDeadLettered()
		out.Skipped += resp.Msg.GetSkipped()
		out.Epoch = resp.Msg.GetEpoch()
	}
	return out, nil
}

func claimIdle(m *tierqv1.ClaimIdleRequest) (ClaimIdle, error) {
	// The bounds of what is asked for are those of a receive.
	w, err := receive(&tierqv1.ReceiveRequest{MaxMessages: m.GetMaxMessages(), MaxBytes: m.GetMaxBytes(), LeaseMs: m.LeaseMs, Consumer: m.GetConsumer()})
	if err != nil {
		return ClaimIdle{}, err
	}
	if m.GetMinIdleMs() > uint64(maxLease.Milliseconds()) {
		return ClaimIdle{}, code.New(code.InvalidArgument, "min_idle_ms: %d, at most %d (12 h) are allowed", m.GetMinIdleMs(), maxLease.Milliseconds())
	}
	return ClaimIdle{
		Queue: m.GetQueue(), Partition: m.Partition, Group: groupName(m.GetGroup()), Consumer: m.GetConsumer(), Max: w.Max, MaxBytes: w.MaxBytes,
		Lease: w.Lease, MinIdle: time.Duration(m.GetMinIdleMs()) * time.Millisecond,
		StrictMaxBytes: m.GetStrictMaxBytes(),
	}, nil
}
