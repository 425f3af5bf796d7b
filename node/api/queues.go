package api

import (
	"context"
	"math"
	"time"

	"connectrpc.com/connect"

	"github.com/tierq/tierq/node/internal/apierror"
	"github.com/tierq/tierq/node/internal/route"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// queueService implements tierq.v1.QueueService.
type queueService struct{ *Server }

func (s queueService) CreateQueue(ctx context.Context, req *connect.Request[tierqv1.CreateQueueRequest]) (*connect.Response[tierqv1.CreateQueueResponse], error) {
	m := req.Msg
	if err := validName("name", m.GetName()); err != nil {
		return nil, err
	}
	return route.One(ctx, s.router, m, func() (*tierqv1.CreateQueueResponse, error) { return s.createQueue(ctx, m) })
}

func (s queueService) DescribeQueue(ctx context.Context, req *connect.Request[tierqv1.DescribeQueueRequest]) (*connect.Response[tierqv1.DescribeQueueResponse], error) {
	each := route.Each(s.describeAtLeader, route.MergeQueue)
	out, err := route.All(ctx, s.router, req.Msg, each, func() (*tierqv1.DescribeQueueResponse, error) {
		info, err := s.backend.DescribeQueue(ctx, req.Msg.GetName(), req.Msg.Partition)
		return &tierqv1.DescribeQueueResponse{Queue: protoQueue(info)}, err
	})
	if err == nil {
		q := out.Msg.GetQueue()
		s.askUnnamedLeader(ctx, req.Msg, q)
		groupService(s).askHomes(ctx, q.GetName(), req.Msg.Partition, q.GetGroups())
	}
	return out, err
}

// askUnnamedLeader completes one partition with what only its leader knows, if no client can ask that leader itself.
func (s queueService) askUnnamedLeader(ctx context.Context, m *tierqv1.DescribeQueueRequest, q *tierqv1.Queue) {
	if len(q.GetPartitions()) != 1 || s.router.Peer == nil {
		return
	}
	p := q.Partitions[0]
	if p.LeaderApi != "" || p.LeaderHost == 0 || p.LeaderHost == s.router.Self() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, homeAnswer)
	defer cancel()
	out, _ := route.Ask[tierqv1.DescribeQueueResponse](ctx, s.router, p.LeaderHost, m) // else the copies stay unknown
	if at := out.GetQueue().GetPartitions(); len(at) == 1 && at[0].DataCopies != 0 {
		q.Partitions[0] = at[0]
	}
}

// describeAtLeader describes one partition, at its leader's host if that answers: only that host knows how many disks
// hold new messages.
func (s queueService) describeAtLeader(ctx context.Context,
	req *connect.Request[tierqv1.DescribeQueueRequest]) (*connect.Response[tierqv1.DescribeQueueResponse], error) {
	m := req.Msg
	info, _ := s.backend.LocateQueue(ctx, m.GetName()) // DescribeQueue reports a failure.
	if p := int(m.GetPartition()); p < len(info.Partitions) && s.router.Peer != nil {
		if leader := info.Partitions[p].LeaderHost; leader != 0 && leader != s.router.Self() {
			asked, cancel := context.WithTimeout(ctx, homeAnswer)
			defer cancel()
			if out, err := route.Ask[tierqv1.DescribeQueueResponse](asked, s.router, leader, m); err == nil {
				s.addOwnHomes(ctx, m, out.GetQueue().GetGroups())
				groupService(s).askHomes(ctx, m.GetName(), m.Partition, out.GetQueue().GetGroups())
				return connect.NewResponse(out), nil
			}
		}
	}
	return s.DescribeQueue(ctx, req)
}

// addOwnHomes adds to another host's description of groups what only this host knows, as their home.
func (s queueService) addOwnHomes(ctx context.Context, m *tierqv1.DescribeQueueRequest, groups []*tierqv1.Group) {
	self, wanted := s.router.Self(), map[uint64]*tierqv1.Group{}
	for _, g := range groups {
		if g.HomeHost == self {
			wanted[g.Id] = g
		}
	}
	if len(wanted) == 0 {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, homeAnswer)
	defer cancel()
	info, _ := s.backend.DescribeQueue(ctx, m.GetName(), m.Partition) // else the home's part stays unknown
	copyFromHome(wanted, self, protoQueue(info).GetGroups())
}

func (s queueService) LocateQueue(ctx context.Context, req *connect.Request[tierqv1.LocateQueueRequest]) (*connect.Response[tierqv1.LocateQueueResponse], error) {
	info, err := s.backend.LocateQueue(ctx, req.Msg.GetName())
	if err != nil {
		return nil, err
	}
	q := protoQueue(info)
	return connect.NewResponse(&tierqv1.LocateQueueResponse{Id: q.GetId(), Ordering: q.GetOptions().GetOrdering(), Partitions: q.GetPartitions()}), nil
}

func (s queueService) DeleteQueue(ctx context.Context, req *connect.Request[tierqv1.DeleteQueueRequest]) (*connect.Response[tierqv1.DeleteQueueResponse], error) {
	return route.One(ctx, s.router, req.Msg, func() (*tierqv1.DeleteQueueResponse, error) {
		return &tierqv1.DeleteQueueResponse{}, s.backend.DeleteQueue(ctx, req.Msg.GetName())
	})
}

func (s queueService) Publish(ctx context.Context, req *connect.Request[tierqv1.PublishRequest]) (*connect.Response[tierqv1.PublishResponse], error) {
	if err := s.admit(ctx, len(req.Msg.GetMessages())); err != nil {
		holdRefusal(ctx, len(req.Msg.GetMessages()), err)
		return nil, err
	}
	resp, err := s.publishOne(ctx, req)
	if err != nil {
		s.refund(ctx, len(req.Msg.GetMessages()), nil, apierror.DetailOf(err))
		return nil, err
	}
	s.refund(ctx, len(req.Msg.GetMessages()), resp.Msg, nil)
	return resp, nil
}

// publishOne publishes what was admitted.
func (s queueService) publishOne(ctx context.Context, req *connect.Request[tierqv1.PublishRequest]) (*connect.Response[tierqv1.PublishResponse], error) {
	p, err := publish(req.Msg)
	if err != nil {
		return nil, err
	}
	return s.routePublish(ctx, req.Msg, p)
}

// routePublish takes a checked publish to the leaders of its partitions.
func (s queueService) routePublish(ctx context.Context, m *tierqv1.PublishRequest,
	p Publish) (*connect.Response[tierqv1.PublishResponse], error) {
	if err := s.addFallbacks(m); err != nil {
		return nil, err
	}
	return route.Carry(ctx, s.router, m, s.publishInParts, func() (*tierqv1.PublishResponse, error) {
		reply, err := s.backend.Publish(ctx, p)
		return protoPublish(reply, &p), err
	})
}

func (s queueService) publishInParts(ctx context.Context, m *tierqv1.PublishRequest,
	n int) (*tierqv1.PublishResponse, error) {
	exceeds := func(*tierqv1.OutMessage) bool { return false }
	if len(m.GetMessages()) > 1 {
		if q, err := s.backend.LocateQueue(ctx, m.GetQueue()); err == nil {
			exceeds = exceedsLimits(q.Options, uint64(time.Now().UnixMilli()))
		}
	}
	return route.Publish(ctx, s.publishOne, m, n, func() uint32 { return s.turn(ctx, m.GetQueue(), n) }, exceeds)
}

// exceedsLimits guesses which messages a partition will refuse for their size or their delay. The partition decides.
func exceedsLimits(o queue.QueueOptions, nowMs uint64) func(*tierqv1.OutMessage) bool {
	o.EnsureDefaults()
	return func(m *tierqv1.OutMessage) bool {
		wait := max(m.GetDelayMs(), m.GetDueUnixMs()-min(m.GetDueUnixMs(), nowMs))
		return len(m.GetBody()) > int(o.MaxBodyBytes) || wait > o.MaxDelayMs || o.RetainMs > 0 && wait >= o.RetainMs
	}
}

// publish checks a request and turns it into what a partition takes.
func publish(m *tierqv1.PublishRequest) (Publish, error) {
	n := len(m.GetMessages())
	switch {
	case n == 0:
		return Publish{}, code.New(code.BatchEmpty, "messages: the batch is empty: send at least one message")
	case n > queue.MaxBatchMessages:
		return Publish{}, code.New(code.BatchTooLarge, "messages: %d in one batch, at most %d are allowed: split it", n, queue.MaxBatchMessages)
	case m.GetProducerId() == 0 && (m.GetLow() != 0 || m.GetProducerEpoch() != 0 || m.GetContiguous()):
		return Publish{}, code.New(code.ProducerSeqInvalid, "producer_id: low, producer_epoch and contiguous need a producer id")
	}
	p := Publish{Queue: m.GetQueue(), Partition: m.Partition, Publish: queue.Publish{
		Low: queue.Seq(m.GetLow()), ProducerEpoch: m.GetProducerEpoch(), Contiguous: m.GetContiguous(), Atomic: m.GetAtomic(),
		CheckLast: m.ExpectedLastAddress != nil, ExpectedLast: queue.Address(m.GetExpectedLastAddress()),
		Messages: make([]queue.Message, n),
	}}
	if m.GetProducerId() != 0 {
		p.Publish.Producer = queue.Producer{Kind: queue.ProducerClient, ID: m.GetProducerId()}
	}
	seq := queue.Seq(0)
	for i, in := range m.GetMessages() {
		if err := message(&p, i, in, m.GetProducerId() != 0, &seq); err != nil {
			return Publish{}, err
		}
	}
	return p, nil
}

func message(p *Publish, i int, in *tierqv1.OutMessage, hasProducer bool, last *queue.Seq) error {
	out := &p.Publish.Messages[i]
	seq := queue.Seq(in.GetSeq())
	switch {
	case !hasProducer && seq != 0:
		return code.New(code.ProducerSeqInvalid, "messages[%d].seq: a seq needs a producer_id", i)
	case hasProducer && seq == 0 && i == 0:
		return code.New(code.ProducerSeqInvalid, "messages[0].seq: a producer's seqs begin at 1: set it")
	case hasProducer && seq == 0:
		seq = *last + 1
	case hasProducer && seq <= *last:
		return code.New(code.ProducerSeqInvalid, "messages[%d].seq: %d does not rise in the batch", i, seq)
	}
	*last = seq
	if len(in.GetBody()) > queue.MaxBodyBytesHard {
		return code.New(code.TooLarge, "messages[%d].body: %d bytes, no queue allows more than %d", i, len(in.GetBody()), queue.MaxBodyBytesHard)
	}
	if len(in.GetKey()) > queue.MaxKeyBytes {
		return code.New(code.InvalidArgument, "messages[%d].key: %d bytes, at most %d are allowed", i, len(in.GetKey()), queue.MaxKeyBytes)
	}
	if len(in.GetDedupId()) > queue.MaxKeyBytes {
		return code.New(code.InvalidArgument, "messages[%d].dedup_id: %d bytes, at most %d are allowed", i, len(in.GetDedupId()), queue.MaxKeyBytes)
	}
	if in.GetPriority() > queue.MaxPriority {
		return code.New(code.InvalidArgument, "messages[%d].priority: %d: use 0 to %d", i, in.GetPriority(),
			queue.MaxPriority)
	}
	headers, err := headers(i, in.GetHeaders())
	if err != nil {
		return err
	}
	*out = queue.Message{Seq: seq, DedupID: in.GetDedupId(), Key: in.GetKey(), Headers: headers, Body: in.GetBody()}
	out.Priority = uint8(in.GetPriority())
	if err := whenDue(p, i, in); err != nil {
		return err
	}
	return durationMs(&p.TTLs, len(p.Publish.Messages), i, "ttl_ms", in.GetTtlMs())
}

// maxDurationMs bounds any duration of the API: 10 years.
const maxDurationMs = 10 * 365 * 24 * 3600 * 1000

func durationMs(list *[]time.Duration, n, i int, field string, ms uint64) error {
	if ms == 0 {
		return nil
	}
	if ms > maxDurationMs {
		return code.New(code.InvalidArgument, "messages[%d].%s: %d is more than ten years", i, field, ms)
	}
	if *list == nil {
		*list = make([]time.Duration, n)
	}
	(*list)[i] = time.Duration(ms) * time.Millisecond
	return nil
}

func headers(i int, in []*tierqv1.Header) ([]queue.Header, error) {
	if len(in) == 0 {
		return nil, nil
	}
	if len(in) > queue.MaxHeaders {
		return nil, code.New(code.InvalidArgument, "messages[%d].headers: %d headers, at most %d are allowed", i, len(in), queue.MaxHeaders)
	}
	out, bytes := make([]queue.Header, len(in)), 0
	for j, h := range in {
		if h.GetName() == "" {
			return nil, code.New(code.InvalidArgument, "messages[%d].headers[%d].name: empty", i, j)
		}
		out[j] = queue.Header{Name: h.GetName(), Value: h.GetValue()}
		bytes += len(h.GetName()) + len(h.GetValue())
	}
	if bytes > queue.MaxLargeHeaderBytes {
		return nil, code.New(code.InvalidArgument, "messages[%d].headers: %d bytes, at most %d are allowed", i, bytes,
			queue.MaxLargeHeaderBytes)
	}
	return out, nil
}

func protoPublish(r PublishReply, asked *Publish) *tierqv1.PublishResponse {
	out := &tierqv1.PublishResponse{
		Shard: r.Shard, Index: uint64(r.Index), DataCopies: r.DataCopies, LeaderHost: r.LeaderHost, LeaderApi: r.LeaderAPI, Warning: r.Warning, Partitions: r.Partitions,
		Results: make([]*tierqv1.PublishResult, len(r.Result.Messages)),
	}
	results := make([]tierqv1.PublishResult, len(r.Result.Messages))
	for i, m := range r.Result.Messages {
		p := &results[i]
		p.Address, p.Duplicate = uint64(m.Address), m.Duplicate
		if asked.Partition != nil {
			p.Partition = *asked.Partition
		}
		if i < len(asked.Publish.Messages) {
			p.Priority = uint32(asked.Publish.Messages[i].Priority)
		}
		if m.Code != code.OK {
			p.Code, p.Name, p.Text = uint32(m.Code), m.Code.String(), m.Code.Info().Text
			p.Class, p.Effect = m.Code.Info().Class.Label(), tierqv1.Effect_EFFECT_NONE
			if m.Code == code.SeqExpired { // An earlier try may have stored it.
				p.Effect = tierqv1.Effect_EFFECT_MAYBE
			}
		}
		if m.Code == code.QueueFull && r.Full != "" {
			p.Text, r.FullCommands = r.Full+r.FullCommands, ""
		}
		out.Results[i] = p
	}
	return out
}

func queueOptions(o *tierqv1.QueueOptions) queue.QueueOptions {
	return queue.QueueOptions{
		Ordering: queue.Ordering(clampEnum(int32(o.GetOrdering()))), StrictSequence: o.GetStrictSequence(),
		Overflow: queue.Overflow(clampEnum(int32(o.GetOverflow()))), Durability: queue.Durability(clampEnum(int32(o.GetDurability()))),
		MaxBodyBytes: o.GetMaxBodyBytes(), MaxBytes: o.GetMaxBytes(), MaxMessages: o.GetMaxMessages(),
		TTLMs: o.GetTtlMs(), MaxDelayMs: o.GetMaxDelayMs(),
		Mode: queue.Mode(clampEnum(int32(o.GetMode()))), Paused: o.GetPaused(), DedupMs: o.GetDedupMs(),
		RetainMs: o.GetRetainMs(), RetainBytes: o.GetRetainBytes(), RetainMessages: o.GetRetainMessages(),
		KeepUnmatchedMs: o.GetKeepUnmatchedMs(), KeepUnmatchedBytes: o.GetKeepUnmatchedBytes(),
	}
}

// clampEnum keeps an unknown enum number out of range instead of wrapping it into a known one.
func clampEnum(v int32) uint8 {
	if v < 0 || v > math.MaxUint8 {
		return math.MaxUint8
	}
	return uint8(v)
}

func protoOptions(o queue.QueueOptions) *tierqv1.QueueOptions {
	return &tierqv1.QueueOptions{
		Ordering: tierqv1.Ordering(o.Ordering), StrictSequence: o.StrictSequence, Overflow: tierqv1.Overflow(o.Overflow),
		Durability: tierqv1.Durability(o.Durability), MaxBodyBytes: o.MaxBodyBytes, MaxBytes: o.MaxBytes,
		MaxMessages: o.MaxMessages, TtlMs: o.TTLMs, MaxDelayMs: o.MaxDelayMs,
		Mode: tierqv1.QueueMode(o.Mode), Paused: o.Paused, RetainMs: o.RetainMs, RetainBytes: o.RetainBytes, RetainMessages: o.RetainMessages,
		DedupMs: o.DedupMs, Version: o.Version,
		KeepUnmatchedMs: o.KeepUnmatchedMs, KeepUnmatchedBytes: o.KeepUnmatchedBytes,
	}
}

// Proto returns the queue as DescribeQueue does.
func (i QueueInfo) Proto() *tierqv1.Queue { return protoQueue(i) }

func protoQueue(i QueueInfo) *tierqv1.Queue {
	q := &tierqv1.Queue{
		Name: i.Name, Id: i.ID, Options: protoOptions(i.Options), Messages: i.Messages, Bytes: i.Bytes, Delayed: i.Delayed, LastAddress: uint64(i.Last),
		GrowingTo: i.GrowingTo, Replicas: i.Replicas, Witnesses: i.Witnesses, PartitionsChanging: i.PartitionsChanging,
		Labels: i.Labels, LabelsVersion: i.LabelsVersion, Unmatched: i.Unmatched, Schedules: i.Schedules,
	}
	for _, p := range i.Partitions {
		pp := &tierqv1.Partition{
			Number: p.Number, Shard: p.Shard, LeaderHost: p.LeaderHost, LeaderEpoch: p.Term, LeaderApi: p.LeaderAPI,
			QuorumState: p.QuorumState, DataCopies: p.DataCopies, Full: p.Full, Stale: p.Stale, Cold: p.Cold,
			Unmatched: p.Unmatched, UnmatchedLately: p.UnmatchedLately, ScheduleFault: p.ScheduleFault,
			UnmatchedKept: p.UnmatchedKept,
			ClockAheadMs:  p.ClockAheadMs, ScheduleWarnings: p.ScheduleWarnings,
			LostWithoutGroup: p.LostWithoutGroup, LostLately: p.LostLately,
		}
		for _, r := range p.Replicas {
			pp.Replicas = append(pp.Replicas, &tierqv1.Replica{ReplicaId: uint64(r.Replica), Host: r.Host, Role: r.Role, Api: r.API})
		}
		q.Partitions = append(q.Partitions, pp)
	}
	for _, g := range i.Groups {
		q.Groups = append(q.Groups, protoGroup(g))
	}
	return q
}
