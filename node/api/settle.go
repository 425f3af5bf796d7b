package api

import (
	"context"
	"strings"
	"time"

	"connectrpc.com/connect"

	"github.com/tierq/tierq/node/internal/apierror"
	"github.com/tierq/tierq/node/internal/route"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

func (s groupService) Ack(ctx context.Context, req *connect.Request[tierqv1.AckRequest]) (*connect.Response[tierqv1.SettleResponse], error) {
	r := settleOf(SettleAck, req.Msg, req.Msg.Partition)
	r.Patient, r.LiveLease, r.Late = req.Msg.GetPatient(), req.Msg.GetLiveLease(), req.Msg.GetLate()
	return s.settle(ctx, r)
}

func (s groupService) Nack(ctx context.Context, req *connect.Request[tierqv1.NackRequest]) (*connect.Response[tierqv1.SettleResponse], error) {
	m := req.Msg
	r := settleOf(SettleNack, m, m.Partition)
	r.Reason, r.Detail, r.Worker = m.GetReason(), m.GetDetail(), m.GetWorker()
	if m.DelayMs != nil {
		r.Delay = settleDelay(m.GetDelayMs())
	}
	return s.settle(ctx, r)
}

func (s groupService) Release(ctx context.Context, req *connect.Request[tierqv1.ReleaseRequest]) (*connect.Response[tierqv1.SettleResponse], error) {
	r := settleOf(SettleRelease, req.Msg, req.Msg.Partition)
	switch r.Consumer = req.Msg.GetLeaving(); {
	case r.Consumer != "":
		r.Kind = SettleLeave
	case req.Msg.GetAtLeaseEnd():
		r.Kind = SettleUnseen
	}
	if err := r.readRelease(req.Msg); err != nil {
		return nil, err
	}
	if r.Kind == SettleLeave {
		return route.Answer(&tierqv1.SettleResponse{}, s.leave(ctx, r))
	}
	return s.settle(ctx, r)
}

func (s groupService) Reject(ctx context.Context, req *connect.Request[tierqv1.RejectRequest]) (*connect.Response[tierqv1.SettleResponse], error) {
	r := settleOf(SettleReject, req.Msg, req.Msg.Partition)
	r.Reason, r.Detail, r.Worker = req.Msg.GetReason(), req.Msg.GetDetail(), req.Msg.GetWorker()
	return s.settle(ctx, r)
}

func (s groupService) Extend(ctx context.Context, req *connect.Request[tierqv1.ExtendRequest]) (*connect.Response[tierqv1.SettleResponse], error) {
	r := settleOf(SettleExtend, req.Msg, req.Msg.Partition)
	if err := r.readExtend("lease_ms", req.Msg.GetLeaseMs(), req.Msg.GetEndNow()); err != nil {
		return nil, err
	}
	return s.settle(ctx, r)
}

func (r *Settle) readExtend(field string, leaseMs uint64, endNow bool) error {
	if endNow && leaseMs != 0 {
		return code.New(code.InvalidArgument, "%s: it excludes end_now: give one of them", field)
	}
	r.Lease, r.GroupLease = time.Duration(leaseMs)*time.Millisecond, leaseMs == 0 && !endNow
	return withinLease(field, leaseMs)
}

// settleDelay converts a delay without overflow. The partition cuts it to the queue's limit, and says so.
func settleDelay(ms uint64) *time.Duration {
	return new(time.Duration(min(ms, queue.MaxDelayMsHard+1)) * time.Millisecond)
}

// shortReason returns the whole characters in the first 255 bytes of a reason. It shares no memory with a longer one.
func shortReason(reason string) string {
	if len(reason) <= maxStringBytes {
		return reason
	}
	return strings.Clone(strings.ToValidUTF8(reason[:maxStringBytes], ""))
}

// settleRequest is what the five settles have in common.
type settleRequest interface {
	GetQueue() string
	GetGroup() string
	GetReceipts() []string
	GetForward() bool
	GetAcrossHomes() bool
}

func settleOf(kind SettleKind, m settleRequest, p Partition) Settle {
	return Settle{
		Kind: kind, Queue: m.GetQueue(), Partition: p, Group: m.GetGroup(), Receipts: m.GetReceipts(),
		Forward: m.GetForward(), AcrossHomes: m.GetAcrossHomes(),
	}
}

// settle serves receipts of one partition only at its home, unless the call is to be forwarded. Receipts of several
// partitions always go to their homes, because the client cannot tell them apart.
func (s groupService) settle(ctx context.Context, r Settle) (*connect.Response[tierqv1.SettleResponse], error) {
	r.Group, r.Forward, r.Reason = groupName(r.Group), s.forwards(r.Forward), shortReason(r.Reason)
	r.Detail, r.Worker = queue.CutDetail(r.Detail), shortReason(r.Worker)
	switch {
	case r.Late && r.LiveLease:
		return nil, code.New(code.InvalidArgument, "late: it excludes live_lease: give one of them")
	case len(r.Receipts) == 0:
		return nil, code.New(code.BatchEmpty, "receipts: the batch is empty: send at least one receipt")
	case len(r.Receipts) > maxSettle:
		return nil, code.New(code.BatchTooLarge, "receipts: %d in one call, at most %d are allowed: split it", len(r.Receipts), maxSettle)
	}
	if r.Partition == nil && s.router.Partitions(ctx, r.Queue) > 1 {
		return route.Answer(s.settleInPartitions(ctx, r))
	}
	settle := s.settleHere
	if r.Forward {
		settle = s.settleForwarded
	}
	out, err := settle(ctx, r)
	if placeOf(err).Partitions > 0 { // The queue is new to this host, or has just grown.
		out, err = s.settleInPartitions(ctx, r)
	}
	return route.Answer(out, err)
}

func (s groupService) settleInPartitions(ctx context.Context, r Settle) (*tierqv1.SettleResponse, error) {
	q, err := s.backend.LocateQueue(ctx, r.Queue)
	if err != nil {
		return nil, err
	}
	shards := make([]uint64, len(q.Partitions))
	for i, p := range q.Partitions {
		shards[i] = p.Shard
	}
	return route.Settle(r.Receipts, shards, func(p uint32, receipts []string) (*tierqv1.SettleResponse, error) {
		one := r
		one.Partition, one.Receipts = &p, receipts
		if r.Forward {
			return s.settleForwarded(ctx, one)
		}
		return s.settleAtHome(ctx, one)
	})
}

func (s groupService) settleForwarded(ctx context.Context, r Settle) (*tierqv1.SettleResponse, error) {
	return route.SettleAnywhere(ctx, func() (*tierqv1.SettleResponse, error) { return s.settleAtHome(ctx, r) })
}

func (s groupService) settleHere(ctx context.Context, r Settle) (*tierqv1.SettleResponse, error) {
	results, err := s.backend.Settle(ctx, r)
	if err != nil {
		return nil, err
	}
	out := &tierqv1.SettleResponse{Results: make([]*tierqv1.SettleResult, len(results))}
	for i, res := range results {
		p := &tierqv1.SettleResult{}
		if res.Err != nil {
			p = apierror.SettleResult(apierror.Of(res.Err))
			s.onRefusal(code.Code(p.Code))
		}
		p.Address, p.Already, p.NotBeforeUnixMs = uint64(res.Address), res.Already, uint64(res.NotBefore)
		p.Warning, p.LeaseMs = res.Warning, uint64(res.Lease.Milliseconds())
		out.Results[i] = p
	}
	return out, nil
}

// settleAtHome settles receipts of one partition here, or at the home that this host's refusal names.
func (s groupService) settleAtHome(ctx context.Context, r Settle) (*tierqv1.SettleResponse, error) {
	out, err := s.settleHere(ctx, r)
	e := code.Of(err)
	if s.router.Peer == nil || e == nil || e.HomeHost == 0 || e.HomeHost == s.router.Self() ||
		e.Effect != code.EffectNone {
		return out, err
	}
	return s.settleAt(ctx, e.HomeHost, r)
}

// settleAt makes a settle at another host.
func (s groupService) settleAt(ctx context.Context, host uint64, r Settle) (*tierqv1.SettleResponse, error) {
	switch r.Kind {
	case SettleAck:
		return route.Forward[tierqv1.SettleResponse](ctx, s.router, host, &tierqv1.AckRequest{
			Queue: r.Queue, Partition: r.Partition, Group: r.Group, Receipts: r.Receipts, Patient: r.Patient,
			AcrossHomes: r.AcrossHomes, LiveLease: r.LiveLease, Late: r.Late})
	case SettleNack:
		m := &tierqv1.NackRequest{
			Queue: r.Queue, Partition: r.Partition, Group: r.Group, Receipts: r.Receipts, Reason: r.Reason,
			AcrossHomes: r.AcrossHomes, Detail: r.Detail, Worker: r.Worker}
		if r.Delay != nil {
			m.DelayMs = new(uint64(r.Delay.Milliseconds()))
		}
		return route.Forward[tierqv1.SettleResponse](ctx, s.router, host, m)
	case SettleRelease, SettleUnseen, SettleLeave:
		m := &tierqv1.ReleaseRequest{
			Queue: r.Queue, Partition: r.Partition, Group: r.Group, Receipts: r.Receipts,
			AtLeaseEnd: r.Kind == SettleUnseen, Leaving: r.Consumer, Hold: r.Hold, Unsent: r.Unsent,
			AcrossHomes: r.AcrossHomes, Reason: r.Reason, Worker: r.Worker,
			GiveUpAfterMs: uint64(r.GiveUpAfter.Milliseconds())}
		if r.Delay != nil {
			m.DelayMs = uint64(r.Delay.Milliseconds())
		}
		return route.Forward[tierqv1.SettleResponse](ctx, s.router, host, m)
	case SettleReject:
		return route.Forward[tierqv1.SettleResponse](ctx, s.router, host, &tierqv1.RejectRequest{
			Queue: r.Queue, Partition: r.Partition, Group: r.Group, Receipts: r.Receipts, Reason: r.Reason,
			AcrossHomes: r.AcrossHomes, Detail: r.Detail, Worker: r.Worker})
	}
	return route.Forward[tierqv1.SettleResponse](ctx, s.router, host, &tierqv1.ExtendRequest{
		Queue: r.Queue, Partition: r.Partition, Group: r.Group, Receipts: r.Receipts,
		LeaseMs: uint64(r.Lease.Milliseconds()), EndNow: r.Lease == 0 && !r.GroupLease, AcrossHomes: r.AcrossHomes})
}
