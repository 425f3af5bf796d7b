package api

import (
	"context"
	"math"
	"time"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/node/internal/route"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

func (s groupService) ListDeadLetters(ctx context.Context, req *connect.Request[tierqv1.ListDeadLettersRequest]) (*connect.Response[tierqv1.ListDeadLettersResponse], error) {
	m := req.Msg
	limit, err := pageOf(m.GetLimit())
	if err != nil {
		return nil, err
	}
	r, err := deadOf(m.GetQueue(), m.Partition, m.GetGroup(), nil, m)
	if err != nil {
		return nil, err
	}
	r.Limit = limit
	return route.All(ctx, s.router, m, s.listDeadOfAll, func() (*tierqv1.ListDeadLettersResponse, error) {
		dead, next, err := s.backend.ListDead(ctx, r)
		out := &tierqv1.ListDeadLettersResponse{NextAddress: uint64(next)}
		for _, d := range dead {
			out.DeadLetters = append(out.DeadLetters, &tierqv1.DeadLetter{
				Address: uint64(d.Address), Attempts: d.Attempts, Reason: d.Reason, FirstFailureUnixMs: uint64(d.FirstFailure), DeadUnixMs: uint64(d.DeadAt),
				Body: d.Message.Body, Headers: protoHeaders(d.Message.Headers), Key: d.Message.Key, Partition: m.GetPartition(),
				ExportNumber: d.ExportNumber, ExportState: exportState(d.ExportState), TargetShard: d.Target,
				Priority: uint32(d.Message.Priority),
			})
		}
		return out, err
	})
}

func (s groupService) RedriveDeadLetters(ctx context.Context, req *connect.Request[tierqv1.RedriveDeadLettersRequest]) (*connect.Response[tierqv1.RedriveDeadLettersResponse], error) {
	m := req.Msg
	r, err := deadOf(m.GetQueue(), m.Partition, m.GetGroup(), m.GetAddresses(), m)
	if err != nil {
		return nil, err
	}
	r.Limit, r.DryRun, r.Rate = int(min(m.GetLimit(), math.MaxInt32)), m.GetDryRun(), int(m.GetRatePerSecond())
	return route.All(ctx, s.router, m, s.redriveAll, func() (*tierqv1.RedriveDeadLettersResponse, error) {
		reply, err := s.backend.RedriveDead(ctx, r)
		return &tierqv1.RedriveDeadLettersResponse{
			Redriven: uint64(reply.Done), Skipped: uint64(reply.Skipped), NextAddress: uint64(reply.Next), Matched: uint64(reply.Matched),
		}, err
	})
}

func (s groupService) PurgeDeadLetters(ctx context.Context, req *connect.Request[tierqv1.PurgeDeadLettersRequest]) (*connect.Response[tierqv1.PurgeDeadLettersResponse], error) {
	m := req.Msg
	r, err := deadOf(m.GetQueue(), m.Partition, m.GetGroup(), m.GetAddresses(), m)
	if err != nil {
		return nil, err
	}
	r.Limit, r.DryRun = int(min(m.GetLimit(), math.MaxInt32)), m.GetDryRun()
	return route.All(ctx, s.router, m, s.purgeDeadOfAll, func() (*tierqv1.PurgeDeadLettersResponse, error) {
		reply, err := s.backend.PurgeDead(ctx, r)
		return &tierqv1.PurgeDeadLettersResponse{
			Purged: uint64(reply.Done), NextAddress: uint64(reply.Next), Matched: uint64(reply.Matched)}, err
	})
}

// listDeadOfAll, redriveAll and purgeDeadOfAll go through the partitions.
func (s groupService) listDeadOfAll(ctx context.Context, m *tierqv1.ListDeadLettersRequest,
	n int) (*tierqv1.ListDeadLettersResponse, error) {
	limit, _ := pageOf(m.GetLimit()) // The handler has checked the limit.
	out := &tierqv1.ListDeadLettersResponse{}
	var err error
	out.NextPartition, out.NextAddress, err = route.Walk(ctx, n, m.GetFromPartition(), m.GetFromAddress(),
		uint64(limit), func(p uint32, from, left uint64) (uint64, uint64, error) {
			if proto.Size(out) >= answerBytes {
				return 0, max(from, 1), nil
			}
			one := route.InPartition(m, p)
			one.FromAddress, one.Limit = from, uint32(left)
			resp, err := route.Call(ctx, s.ListDeadLetters, one)
			out.DeadLetters = append(out.DeadLetters, resp.GetDeadLetters()...)
			return uint64(len(resp.GetDeadLetters())), resp.GetNextAddress(), err
		})
	return out, err
}

func (s groupService) redriveAll(ctx context.Context, m *tierqv1.RedriveDeadLettersRequest,
	n int) (*tierqv1.RedriveDeadLettersResponse, error) {
	if len(m.GetAddresses()) > 0 {
		return nil, code.New(code.InvalidArgument, "partition: addresses belong to one partition, and the queue has "+
			"%d: name it", n)
	}
	out := &tierqv1.RedriveDeadLettersResponse{}
	var err error
	out.NextPartition, out.NextAddress, err = route.Walk(ctx, n, m.GetFromPartition(), m.GetFromAddress(),
		m.GetLimit(), func(p uint32, from, left uint64) (uint64, uint64, error) {
			one := route.InPartition(m, p)
			one.FromAddress, one.Limit = from, left
			resp, err := route.Call(ctx, s.RedriveDeadLetters, one)
			out.Redriven, out.Skipped = out.Redriven+resp.GetRedriven(), out.Skipped+resp.GetSkipped()
			out.Matched += resp.GetMatched()
			return resp.GetRedriven() + resp.GetSkipped() + resp.GetMatched(), resp.GetNextAddress(), err
		})
	return out, err
}

func (s groupService) purgeDeadOfAll(ctx context.Context, m *tierqv1.PurgeDeadLettersRequest,
	n int) (*tierqv1.PurgeDeadLettersResponse, error) {
	if len(m.GetAddresses()) > 0 {
		return nil, code.New(code.InvalidArgument, "partition: addresses belong to one partition, and the queue has "+
			"%d: name it", n)
	}
	out := &tierqv1.PurgeDeadLettersResponse{}
	var err error
	out.NextPartition, out.NextAddress, err = route.Walk(ctx, n, m.GetFromPartition(), m.GetFromAddress(),
		m.GetLimit(), func(p uint32, from, left uint64) (uint64, uint64, error) {
			one := route.InPartition(m, p)
			one.FromAddress, one.Limit = from, left
			resp, err := route.Call(ctx, s.PurgeDeadLetters, one)
			out.Purged, out.Matched = out.Purged+resp.GetPurged(), out.Matched+resp.GetMatched()
			return resp.GetPurged() + resp.GetMatched(), resp.GetNextAddress(), err
		})
	return out, err
}

// maxDeadAddresses bounds the dead letters that one call names.
const maxDeadAddresses = 10_000

// deadOf checks what the three calls about dead letters have in common.
func deadOf(queueName string, partition Partition, group string, named []uint64, m interface {
	GetReasonPrefix() string
	GetOlderThanMs() uint64
	GetFromAddress() uint64
}) (Dead, error) {
	from, err := addressOf("from_address", m.GetFromAddress())
	switch {
	case err != nil:
		return Dead{}, err
	case len(named) > maxDeadAddresses:
		return Dead{}, code.New(code.BatchTooLarge, "addresses: %d in one call, at most %d are allowed: split it", len(named), maxDeadAddresses)
	case len(named) > 0 && (from != 0 || m.GetReasonPrefix() != "" || m.GetOlderThanMs() != 0):
		return Dead{}, code.New(code.InvalidArgument, "addresses: they exclude from_address, reason_prefix and older_than_ms")
	case len(m.GetReasonPrefix()) > maxReason:
		return Dead{}, code.New(code.InvalidArgument, "reason_prefix: %d bytes, at most %d are allowed", len(m.GetReasonPrefix()), maxReason)
	case m.GetOlderThanMs() > maxDurationMs:
		return Dead{}, code.New(code.InvalidArgument, "older_than_ms: %d is more than ten years", m.GetOlderThanMs())
	}
	return Dead{
		Queue: queueName, Partition: partition, Group: groupName(group), Addresses: addresses(named), From: from, ReasonPrefix: m.GetReasonPrefix(),
		OlderThan: time.Duration(m.GetOlderThanMs()) * time.Millisecond,
	}, nil
}

func addresses(in []uint64) []queue.Address {
	out := make([]queue.Address, len(in))
	for i, a := range in {
		out[i] = queue.Address(a)
	}
	return out
}
