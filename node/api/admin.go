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

// Admin is the part of a Backend that administrators use. Its rules are the Backend's.
type Admin interface {
	PurgeQueue(ctx context.Context, r PurgeQueue) (PurgeReply, error)
	// ConfigureQueue replaces a queue's options; o.Version is the version that the change was decided on.
	ConfigureQueue(ctx context.Context, queue string, o queue.QueueOptions) (QueueInfo, error)
	PauseQueue(ctx context.Context, queue string, paused bool) (QueueInfo, error)
	// GrowQueue begins a growth to so many partitions, and CancelGrowth ends one that is not open yet. The fleet goes on with it by itself.
	GrowQueue(ctx context.Context, queue string, partitions uint32) (QueueInfo, error)
	CancelGrowth(ctx context.Context, queue string) (QueueInfo, error)
	// Growths are those under way, of one queue or of all (""), as the host knows that does the work.
	Growths(ctx context.Context, queue string) ([]Growth, error)
	// GroupPartitions are those in which a group of the queue is to be, read linearizably if the catalog can be read.
	GroupPartitions(ctx context.Context, queue string) (Partitions, error)
	// ConfigureGroup replaces what a client can set of a group's policy.
	ConfigureGroup(ctx context.Context, queue string, p Partition, group string, cfg queue.GroupConfig, version uint64) (GroupInfo, error)
	PauseGroup(ctx context.Context, queue string, p Partition, group string, paused bool) (GroupInfo, error)
	// Consumers and Explain are answered by the group's home.
	Consumers(ctx context.Context, queue string, p Partition, group string, withMessages bool) (Consumers, error)
	Explain(ctx context.Context, r Explain) (Explanation, error)
	// ClaimIdle is answered by the group's home.
	ClaimIdle(ctx context.Context, r ClaimIdle) (Claimed, error)
	ListDelayed(ctx context.Context, r ListDelayed) (DelayedPage, error)
	// ChangeDelayed cancels or reschedules, and returns when the message becomes due: 0 after a cancel.
	ChangeDelayed(ctx context.Context, r ChangeDelayed) (queue.Stamp, error)
	Browse(ctx context.Context, r Browse) ([]queue.StoredMessage, queue.Address, error)
	LookupPublish(ctx context.Context, r LookupPublish) (found queue.PublishLookup, exists bool, err error)
}

// PurgeQueue removes everything up to To, or what there is when All is set.
type PurgeQueue struct {
	Queue       string
	Partition   Partition
	To          queue.Address
	All         bool
	OperationID uint64
}

// PurgeReply says how many messages went. Repeated: the operation had been done before.
type PurgeReply struct {
	Purged   uint64
	To       queue.Address
	Repeated bool
}

// Consumers is what a group's home knows of its consumers.
type Consumers struct {
	Consumers []Consumer
	InFlight  int
	Waiting   int
	Max       uint32
	HomeHost  uint64
	HomeAPI   string
	Epoch     queue.Epoch
}

// Consumer is what one consumer name holds.
type Consumer struct {
	Name     string
	InFlight int
	Active   bool
	Held     []Held
}

// Held is one message that a consumer holds.
type Held struct {
	Address   queue.Address
	Attempt   uint32
	For, Left time.Duration
}

// Explain asks about a message, a key, or with neither about the group as a whole.
type Explain struct {
	Queue     string
	Partition Partition
	Group     string
	Address   queue.Address
	Key       []byte
}

// Explanation is why something is not delivered. Verdict is one of those that tierq.proto lists.
type Explanation struct {
	Verdict, Text string
	Address       queue.Address
	Attempts      uint32
	Reason        string
	NotBefore     queue.Stamp
	Deadline      queue.Stamp
	Consumer      string
	BlockedBy     queue.Address
	Key           []byte
	Behind        int
	HomeHost      uint64
	HomeState     string
	Ready         int
	InFlight      int
	Retrying      int
	BlockedKeys   int
	Blocked       int
	Unresolved    int
	Waiting       int
	Group         queue.GroupInfo
	Account       *queue.Account
}

// ListDelayed asks for a page of the delayed messages behind After.
type ListDelayed struct {
	Queue     string
	Partition Partition
	After     queue.DelayedKey
	Limit     int
	Bodies    bool
	Count     bool // fill DelayedPage.NotDue
}

// DelayedPage is a page in due order; More says that Next goes on.
type DelayedPage struct {
	Messages []DelayedMessage
	Next     queue.DelayedKey
	More     bool
	Total    uint64
	NotDue   uint64
}

// DelayedMessage is one delayed message; Message only when bodies were asked for.
type DelayedMessage struct {
	queue.MessageHead
	Message queue.StoredMessage
}

// ChangeDelayed cancels a delayed message, or makes it due Delay from now. Expected 0 is whatever it is now.
type ChangeDelayed struct {
	Queue     string
	Partition Partition
	Address   queue.Address
	Expected  queue.Stamp
	Cancel    bool
	Delay     time.Duration
}

// Browse asks for stored messages from an address on.
type Browse struct {
	Queue     string
	Partition Partition
	From      queue.Address
	Limit     int
	MaxBytes  int
}

// LookupPublish asks for a seq of a client's producer.
type LookupPublish struct {
	Queue     string
	Partition Partition
	Producer  queue.Producer
	Seq       queue.Seq
}

// Bounds of the administrative calls.
const (
	defaultPage = 100
	maxPage     = 1000
	// browseBytes bounds what is read for one answer, but for the last message. cutPage cuts the answer to size.
	browseBytes = 4 << 20
	maxReason   = 255
)

// adminService implements tierq.v1.AdminService.
type adminService struct{ *Server }

func (s adminService) PurgeQueue(ctx context.Context, req *connect.Request[tierqv1.PurgeQueueRequest]) (*connect.Response[tierqv1.PurgeQueueResponse], error) {
	m := req.Msg
	to, err := addressOf("to_address", m.GetToAddress())
	switch {
	case err != nil:
		return nil, err
	case (to == 0) != m.GetAll():
		return nil, code.New(code.InvalidArgument, "to_address, all: give exactly one of them")
	}
	return route.All(ctx, s.router, m, s.purgeAll, func() (*tierqv1.PurgeQueueResponse, error) {
		r, err := s.backend.PurgeQueue(ctx, PurgeQueue{Queue: m.GetQueue(), Partition: m.Partition, To: to, All: m.GetAll(), OperationID: m.GetOperationId()})
		return &tierqv1.PurgeQueueResponse{Purged: r.Purged, PurgedTo: uint64(r.To), Repeated: r.Repeated}, err
	})
}

// purgeAll purges every partition. Each remembers the operation for itself.
func (s adminService) purgeAll(ctx context.Context, m *tierqv1.PurgeQueueRequest,
	n int) (*tierqv1.PurgeQueueResponse, error) {
	if !m.GetAll() {
		return nil, code.New(code.InvalidArgument, "partition: to_address applies to one partition, and the queue "+
			"has %d: name it", n)
	}
	return route.ChangeEach(s.PurgeQueue, func(parts []*tierqv1.PurgeQueueResponse) *tierqv1.PurgeQueueResponse {
		out := &tierqv1.PurgeQueueResponse{Repeated: true}
		for _, p := range parts {
			out.Purged += p.GetPurged()
			out.Repeated = out.Repeated && p.GetRepeated()
		}
		return out
	})(ctx, m, n)
}

func (s adminService) ConfigureQueue(ctx context.Context, req *connect.Request[tierqv1.ConfigureQueueRequest]) (*connect.Response[tierqv1.ConfigureQueueResponse], error) {
	m := req.Msg
	if m.GetNewLabels() != nil {
		return s.setLabels(ctx, m)
	}
	if m.GetOptions().GetVersion() == 0 {
		return nil, code.New(code.InvalidArgument, "options.version: set it to the version that DescribeQueue returned")
	}
	o := queueOptions(m.GetOptions())
	o.Version = m.GetOptions().GetVersion()
	return route.One(ctx, s.router, m, func() (*tierqv1.ConfigureQueueResponse, error) {
		info, err := s.backend.ConfigureQueue(ctx, m.GetQueue(), o)
		return &tierqv1.ConfigureQueueResponse{Queue: protoQueue(info)}, err
	})
}

func (s adminService) PauseQueue(ctx context.Context, req *connect.Request[tierqv1.PauseQueueRequest]) (*connect.Response[tierqv1.PauseQueueResponse], error) {
	return route.One(ctx, s.router, req.Msg, func() (*tierqv1.PauseQueueResponse, error) {
		info, err := s.backend.PauseQueue(ctx, req.Msg.GetQueue(), true)
		return &tierqv1.PauseQueueResponse{Queue: protoQueue(info)}, err
	})
}

func (s adminService) ResumeQueue(ctx context.Context, req *connect.Request[tierqv1.ResumeQueueRequest]) (*connect.Response[tierqv1.ResumeQueueResponse], error) {
	return route.One(ctx, s.router, req.Msg, func() (*tierqv1.ResumeQueueResponse, error) {
		info, err := s.backend.PauseQueue(ctx, req.Msg.GetQueue(), false)
		return &tierqv1.ResumeQueueResponse{Queue: protoQueue(info)}, err
	})
}

func (s adminService) ConfigureGroup(ctx context.Context, req *connect.Request[tierqv1.ConfigureGroupRequest]) (*connect.Response[tierqv1.ConfigureGroupResponse], error) {
	m := req.Msg
	if m.GetExpectedVersion() == 0 {
		return nil, code.New(code.InvalidArgument, "expected_version: set it to the config version that ListGroups "+
			"returned")
	}
	if err := m.GetConfig().GetFilter().Validate(); err != nil {
		return nil, err
	}
	if m.Partition == nil {
		return s.configureEverywhere(ctx, m)
	}
	if m.GetConfig().GetLimits() != nil {
		ctx = WithLimitsRemoved(ctx)
	}
	if m.GetConfig().GetFilter() != nil {
		ctx = WithFilterRemoved(ctx)
	}
	return route.One(ctx, s.router, m, func() (*tierqv1.ConfigureGroupResponse, error) {
		g, err := s.backend.ConfigureGroup(ctx, m.GetQueue(), m.Partition, groupName(m.GetName()), groupConfig(m.GetConfig()), m.GetExpectedVersion())
		return &tierqv1.ConfigureGroupResponse{Group: protoGroup(g)}, err
	})
}

func (s adminService) PauseGroup(ctx context.Context, req *connect.Request[tierqv1.PauseGroupRequest]) (*connect.Response[tierqv1.PauseGroupResponse], error) {
	if req.Msg.Partition == nil {
		return route.EachEverywhere(ctx, s.router, req.Msg.GetQueue(), req.Msg, s.PauseGroup, route.MergeGroup)
	}
	return route.One(ctx, s.router, req.Msg, func() (*tierqv1.PauseGroupResponse, error) {
		g, err := s.backend.PauseGroup(ctx, req.Msg.GetQueue(), req.Msg.Partition, groupName(req.Msg.GetName()), true)
		return &tierqv1.PauseGroupResponse{Group: protoGroup(g)}, err
	})
}

func (s adminService) ResumeGroup(ctx context.Context, req *connect.Request[tierqv1.ResumeGroupRequest]) (*connect.Response[tierqv1.ResumeGroupResponse], error) {
	if req.Msg.Partition == nil {
		return route.EachEverywhere(ctx, s.router, req.Msg.GetQueue(), req.Msg, s.ResumeGroup, route.MergeGroup)
	}
	return route.One(ctx, s.router, req.Msg, func() (*tierqv1.ResumeGroupResponse, error) {
		g, err := s.backend.PauseGroup(ctx, req.Msg.GetQueue(), req.Msg.Partition, groupName(req.Msg.GetName()), false)
		return &tierqv1.ResumeGroupResponse{Group: protoGroup(g)}, err
	})
}

func (s adminService) ListConsumers(ctx context.Context, req *connect.Request[tierqv1.ListConsumersRequest]) (*connect.Response[tierqv1.ListConsumersResponse], error) {
	each := route.Each(s.ListConsumers, route.MergeConsumers)
	return route.All(ctx, s.router, req.Msg, each, func() (*tierqv1.ListConsumersResponse, error) {
		c, err := s.backend.Consumers(ctx, req.Msg.GetQueue(), req.Msg.Partition, groupName(req.Msg.GetGroup()), req.Msg.GetWithMessages())
		out := &tierqv1.ListConsumersResponse{
			InFlight: uint64(c.InFlight), MaxInFlight: uint64(c.Max), WaitingReceives: uint64(c.Waiting), HomeHost: c.HomeHost, HomeApi: c.HomeAPI, Epoch: uint64(c.Epoch),
		}
		for _, x := range c.Consumers {
			p := &tierqv1.Consumer{Name: x.Name, InFlight: uint64(x.InFlight), Active: x.Active}
			for _, h := range x.Held {
				p.Messages = append(p.Messages, &tierqv1.HeldMessage{
					Address: uint64(h.Address), Attempt: h.Attempt, Partition: req.Msg.GetPartition(), HeldMs: uint64(h.For.Milliseconds()), LeftMs: uint64(h.Left.Milliseconds()),
				})
			}
			out.Consumers = append(out.Consumers, p)
		}
		return out, err
	})
}

func (s adminService) ExplainGroup(ctx context.Context, req *connect.Request[tierqv1.ExplainGroupRequest]) (*connect.Response[tierqv1.ExplainGroupResponse], error) {
	m := req.Msg
	a, err := addressOf("address", m.GetAddress())
	switch {
	case err != nil:
		return nil, err
	case a != 0 && len(m.GetKey()) > 0:
		return nil, code.New(code.InvalidArgument, "address, key: give at most one of them")
	case len(m.GetKey()) > queue.MaxKeyBytes:
		return nil, code.New(code.InvalidArgument, "key: %d bytes, at most %d are allowed", len(m.GetKey()), queue.MaxKeyBytes)
	}
	return route.All(ctx, s.router, m, s.explainAll, func() (*tierqv1.ExplainGroupResponse, error) {
		e, err := s.backend.Explain(ctx, Explain{Queue: m.GetQueue(), Partition: m.Partition, Group: groupName(m.GetGroup()), Address: a, Key: m.GetKey()})
		var ends *tierqv1.GroupEnds
		if a == 0 && len(m.GetKey()) == 0 { // One partition alone explains a key or an address.
			ends = route.ProtoEnds(&e.Group.Counters)
		}
		return &tierqv1.ExplainGroupResponse{
			Verdict: e.Verdict, Text: e.Text, Address: uint64(e.Address), Attempts: e.Attempts, Reason: e.Reason, NotBeforeUnixMs: uint64(e.NotBefore),
			LeaseDeadlineUnixMs: uint64(e.Deadline), LeaseConsumer: e.Consumer, BlockedBy: uint64(e.BlockedBy), Key: e.Key, Behind: uint64(e.Behind),
			HomeHost: e.HomeHost, Epoch: uint64(e.Group.Epoch), HomeState: e.HomeState, Ready: uint64(e.Ready), InFlight: uint64(e.InFlight),
			MaxInFlight: uint64(e.Group.Config.MaxInFlight), Retrying: uint64(e.Retrying), BlockedKeys: uint64(e.BlockedKeys), BlockedMessages: uint64(e.Blocked),
			Unresolved: uint64(e.Unresolved), WaitingReceives: uint64(e.Waiting), Unfinished: e.Group.Counters.Unfinished, Dead: e.Group.Counters.Dead,
			Partition: m.GetPartition(), Account: route.ProtoAccount(e.Account), Ends: ends,
		}, err
	})
}

// explainAll explains a key in its partition, and a group as a whole in all of them.
func (s adminService) explainAll(ctx context.Context, m *tierqv1.ExplainGroupRequest,
	n int) (*tierqv1.ExplainGroupResponse, error) {
	switch {
	case m.GetAddress() != 0:
		return nil, needsPartition(m.GetQueue(), n)
	case len(m.GetKey()) > 0:
		return route.Call(ctx, s.ExplainGroup, route.InPartition(m, tierqv1.PartitionOfKey(m.GetKey(), uint32(n))))
	}
	return route.Each(s.ExplainGroup, route.MergeExplanations)(ctx, m, n)
}

func (s adminService) ListDelayed(ctx context.Context, req *connect.Request[tierqv1.ListDelayedRequest]) (*connect.Response[tierqv1.ListDelayedResponse], error) {
	m := req.Msg
	limit, err := pageOf(m.GetLimit())
	if err != nil {
		return nil, err
	}
	after, err := addressOf("after.address", m.GetAfter().GetAddress())
	if err != nil {
		return nil, err
	}
	return route.All(ctx, s.router, m, s.listDelayedOfAll, func() (*tierqv1.ListDelayedResponse, error) {
		p, err := s.backend.ListDelayed(ctx, ListDelayed{
			Queue: m.GetQueue(), Partition: m.Partition, Limit: limit, Bodies: m.GetWithBodies(), Count: m.GetCount(),
			After: queue.DelayedKey{VisibleAt: min(queue.Stamp(m.GetAfter().GetVisibleUnixMs()), queue.MaxStamp), Address: after},
		})
		out := &tierqv1.ListDelayedResponse{Total: p.Total, NotDue: p.NotDue}
		for i := range p.Messages {
			one := protoDelayed(&p.Messages[i])
			one.Partition = m.GetPartition()
			out.Messages = append(out.Messages, one)
		}
		if p.More {
			out.Next = &tierqv1.DelayedPosition{VisibleUnixMs: uint64(p.Next.VisibleAt), Address: uint64(p.Next.Address), Partition: m.GetPartition()}
		}
		return out, err
	})
}

// listDelayedOfAll reads a page of each partition behind the position of the request.
func (s adminService) listDelayedOfAll(ctx context.Context, m *tierqv1.ListDelayedRequest,
	n int) (*tierqv1.ListDelayedResponse, error) {
	limit, _ := pageOf(m.GetLimit()) // The handler has checked the limit.
	return route.Each(func(ctx context.Context,
		r *connect.Request[tierqv1.ListDelayedRequest]) (*connect.Response[tierqv1.ListDelayedResponse], error) {
		switch p, after := r.Msg.GetPartition(), m.GetAfter(); {
		case after == nil || p == after.GetPartition():
		case p < after.GetPartition(): // had its turn at this time
			r.Msg.After.Address = uint64(queue.MaxAddress)
		default:
			r.Msg.After.Address = 0
		}
		return s.ListDelayed(ctx, r)
	}, func(parts []*tierqv1.ListDelayedResponse) *tierqv1.ListDelayedResponse {
		return route.MergeDelayed(parts, limit)
	})(ctx, m, n)
}

func protoDelayed(m *DelayedMessage) *tierqv1.DelayedMessage {
	return &tierqv1.DelayedMessage{
		Address: uint64(m.Address), VisibleUnixMs: uint64(m.VisibleAt), PublishedUnixMs: uint64(m.Stamp), Bytes: uint64(m.Bytes), Key: m.Key,
		Body: m.Message.Body, Headers: protoHeaders(m.Message.Headers), Priority: uint32(m.Priority),
	}
}

func (s adminService) CancelDelayed(ctx context.Context, req *connect.Request[tierqv1.CancelDelayedRequest]) (*connect.Response[tierqv1.ChangeDelayedResponse], error) {
	m := req.Msg
	a, err := realAddress("address", m.GetAddress())
	if err != nil {
		return nil, err
	}
	return route.One(ctx, s.router, m, func() (*tierqv1.ChangeDelayedResponse, error) {
		_, err := s.backend.ChangeDelayed(ctx, ChangeDelayed{
			Queue: m.GetQueue(), Partition: m.Partition, Address: a, Expected: queue.Stamp(m.GetExpectedVisibleUnixMs()), Cancel: true,
		})
		return &tierqv1.ChangeDelayedResponse{Address: uint64(a)}, err
	})
}

func (s adminService) RescheduleDelayed(ctx context.Context, req *connect.Request[tierqv1.RescheduleDelayedRequest]) (*connect.Response[tierqv1.ChangeDelayedResponse], error) {
	m := req.Msg
	a, err := realAddress("address", m.GetAddress())
	switch {
	case err != nil:
		return nil, err
	case m.GetDelayMs() == 0 || m.GetDelayMs() > maxDurationMs:
		return nil, code.New(code.InvalidArgument, "delay_ms: %d, use 1 to %d: the message becomes due so long from now", m.GetDelayMs(), uint64(maxDurationMs))
	}
	return route.One(ctx, s.router, m, func() (*tierqv1.ChangeDelayedResponse, error) {
		at, err := s.backend.ChangeDelayed(ctx, ChangeDelayed{
			Queue: m.GetQueue(), Partition: m.Partition, Address: a, Expected: queue.Stamp(m.GetExpectedVisibleUnixMs()),
			Delay: time.Duration(m.GetDelayMs()) * time.Millisecond,
		})
		return &tierqv1.ChangeDelayedResponse{Address: uint64(a), VisibleUnixMs: uint64(at)}, err
	})
}

func (s adminService) Browse(ctx context.Context, req *connect.Request[tierqv1.BrowseRequest]) (*connect.Response[tierqv1.BrowseResponse], error) {
	m := req.Msg
	limit, err := pageOf(m.GetLimit())
	if err != nil {
		return nil, err
	}
	from, err := addressOf("from_address", m.GetFromAddress())
	if err != nil {
		return nil, err
	}
	if err := s.checkSearch(m); err != nil {
		return nil, err
	}
	return route.All(ctx, s.router, m, s.browseAll, func() (*tierqv1.BrowseResponse, error) {
		found, err := s.browseHere(ctx, m,
			Browse{Queue: m.GetQueue(), Partition: m.Partition, From: from, Limit: limit, MaxBytes: browseBytes})
		out := &tierqv1.BrowseResponse{NextAddress: uint64(found.Next)}
		if m.GetFilter() != nil {
			out.Count = &tierqv1.FilterCount{Compared: found.Seen, Matched: found.Matched}
		}
		for i := range found.Messages {
			one := protoBrowsed(&found.Messages[i], m.GetQueue(), m.GetPartition(), m.MaxBodyBytes)
			out.Messages = append(out.Messages, one)
		}
		return out, err
	})
}

// browseAll goes through the partitions; bytes are bounded per partition.
func (s adminService) browseAll(ctx context.Context, m *tierqv1.BrowseRequest,
	n int) (*tierqv1.BrowseResponse, error) {
	limit, _ := pageOf(m.GetLimit()) // The handler has checked the limit.
	out, bytes := &tierqv1.BrowseResponse{}, 0
	if m.GetFilter() != nil {
		out.Count = &tierqv1.FilterCount{}
	}
	var err error
	out.NextPartition, out.NextAddress, err = route.Walk(ctx, n, m.GetFromPartition(), m.GetFromAddress(),
		uint64(limit), func(p uint32, from, left uint64) (uint64, uint64, error) {
			if bytes >= browseBytes {
				return 0, max(from, 1), nil
			}
			one := route.InPartition(m, p)
			one.FromAddress, one.Limit = from, uint32(left)
			resp, err := route.Call(ctx, s.Browse, one)
			if err == nil && out.Count != nil {
				if resp.GetCount() == nil {
					return 0, 0, code.New(code.LimitReached, "filter: the host of partition %d is too old "+
						"for filters: finish the upgrade of the fleet", p)
				}
				out.Count.Compared += resp.Count.Compared
				out.Count.Matched += resp.Count.Matched
			}
			bytes += proto.Size(resp)
			out.Messages = append(out.Messages, resp.GetMessages()...)
			return uint64(len(resp.GetMessages())), resp.GetNextAddress(), err
		})
	return out, err
}

func protoBrowsed(m *queue.StoredMessage, queueName string, partition uint32, most *uint32) *tierqv1.BrowsedMessage {
	out := &tierqv1.BrowsedMessage{
		Address: uint64(m.Address), PublishedUnixMs: uint64(m.Stamp), VisibleUnixMs: uint64(m.VisibleAt), ExpiresUnixMs: uint64(m.ExpiresAt),
		Key: m.Key, Headers: protoHeaders(m.Headers), Body: m.Body, BodyBytes: uint64(len(m.Body)), Seq: uint64(m.Seq),
		Priority: uint32(m.Priority), Unmatched: m.Unmatched, Partition: partition,
		IdempotencyKey: queue.IDIn(queueName, m.Origin), History: m.History,
	}
	if most != nil && len(out.Body) > int(*most) {
		out.Body = out.Body[:*most]
	}
	if m.Producer.Kind == queue.ProducerClient {
		out.ProducerId = m.Producer.ID
	}
	return out
}

func (s adminService) LookupPublish(ctx context.Context, req *connect.Request[tierqv1.LookupPublishRequest]) (*connect.Response[tierqv1.LookupPublishResponse], error) {
	m := req.Msg
	switch {
	case m.GetProducerId() == 0:
		return nil, code.New(code.InvalidArgument, "producer_id: name the producer whose publish is looked for")
	case m.GetSeq() == 0 || queue.Seq(m.GetSeq()) > queue.MaxSeq:
		return nil, code.New(code.InvalidArgument, "seq: %d, use 1 to %d", m.GetSeq(), queue.MaxSeq)
	}
	seq := queue.Seq(m.GetSeq())
	return route.One(ctx, s.router, m, func() (*tierqv1.LookupPublishResponse, error) {
		found, exists, err := s.backend.LookupPublish(ctx, LookupPublish{
			Queue: m.GetQueue(), Partition: m.Partition, Producer: queue.Producer{Kind: queue.ProducerClient, ID: m.GetProducerId()}, Seq: seq,
		})
		return &tierqv1.LookupPublishResponse{
			Outcome: lookupOutcome(found, seq), Address: uint64(found.Address), Exists: exists, ProducerEpoch: found.Epoch, Low: uint64(found.Low), LastSeq: uint64(found.Last),
		}, err
	})
}

func lookupOutcome(l queue.PublishLookup, seq queue.Seq) string {
	switch {
	case !l.Known:
		return "unknown-producer"
	case l.Address != 0:
		return "stored"
	case seq < l.Low:
		return "forgotten"
	}
	return "not-stored"
}

// addressOf checks an address that may be 0, realAddress one that may not.
func addressOf(field string, a uint64) (queue.Address, error) {
	if queue.Address(a) > queue.MaxAddress {
		return 0, code.New(code.InvalidArgument, "%s: %d, addresses end at %d", field, a, uint64(queue.MaxAddress))
	}
	return queue.Address(a), nil
}

func realAddress(field string, a uint64) (queue.Address, error) {
	if a == 0 {
		return 0, code.New(code.InvalidArgument, "%s: addresses begin at 1", field)
	}
	return addressOf(field, a)
}

func pageOf(limit uint32) (int, error) {
	if limit > maxPage {
		return 0, code.New(code.InvalidArgument, "limit: %d, at most %d are allowed", limit, maxPage)
	}
	if limit == 0 {
		limit = defaultPage
	}
	return int(limit), nil
}
