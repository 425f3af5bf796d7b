package node

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"connectrpc.com/connect"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/host/peer/peerv1"
	"github.com/tierq/tierq/host/peer/peerv1/peerv1connect"
	"github.com/tierq/tierq/internal/advice"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/fleet"
	"github.com/tierq/tierq/node/internal/partition"
	"github.com/tierq/tierq/node/outbox"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
	"github.com/tierq/tierq/queue/code"
)

// exports is the fleet as the outbox of one shard sees it.
type exports struct {
	n     *Node
	shard uint64
}

var _ peerv1connect.OutboxServiceHandler = exportService{}

// Source implements outbox.Targets.
func (e exports) Source() (string, uint32, bool) { return e.Place(e.shard) }

var _ outbox.Places = exports{}

// Place implements outbox.Places.
func (e exports) Place(shard uint64) (string, uint32, bool) {
	v := e.n.member.View()
	q, ok := v.QueueOfShard(shard)
	p, _ := v.Placement(shard)
	return q.Name, p.Partition, ok
}

// Route implements outbox.Targets: a keyed letter goes to its key's partition, the others take turns.
func (e exports) Route(ctx context.Context, name string, d *queue.DeadLetter) (outbox.Target, error) {
	v := e.n.member.View()
	own, ok := v.QueueOfShard(e.shard)
	if !ok { // Without the source's tenant the name would be looked up in the default one.
		return outbox.Target{}, code.New(code.Unavailable, "the queue of shard %d is not in the catalog", e.shard)
	}
	q, err := e.n.member.Queue(fleet.AsOwner(ctx, v, own), name)
	if err != nil {
		return outbox.Target{}, err
	}
	if source, _, _ := e.Source(); source == name {
		return outbox.Target{}, loopRefused(source, []string{name})
	}
	target := outbox.Target{Shard: q.Shards[exportPartition(d, len(q.Shards))],
		MaxBodyBytes: int(q.Options.MaxBodyBytes)}
	target.OlderHost, _ = e.n.member.Behind(target.Shard, queue.LevelDispatch)
	return target, nil
}

// exportPartition chooses the partition of a letter, below n.
func exportPartition(d *queue.DeadLetter, n int) uint64 {
	if n > 1 && len(d.Message.Key) > 0 {
		return uint64(tierqv1.PartitionOfKey(d.Message.Key, uint32(n)))
	}
	return d.ExportNumber % uint64(n)
}

// Gone implements outbox.Targets. A view that says so is never too old: a deleted shard stays deleted.
func (e exports) Gone(_ context.Context, shard uint64) (bool, error) {
	p, ok := e.n.member.View().Placement(shard)
	return ok && p.Deleted, nil
}

var _ outbox.Holds = exports{}

// Held implements outbox.Holds.
func (e exports) Held() error {
	q, _ := e.n.member.View().QueueOfShard(e.shard)
	return e.n.member.Held(q)
}

// MayLeave implements outbox.Holds.
func (e exports) MayLeave(ctx context.Context) error {
	q, _ := e.n.member.View().QueueOfShard(e.shard)
	return e.n.member.MayLeave(ctx, q)
}

// exportHops bounds how many hosts are asked to take a publish: whoever holds a replica, the leader, and its successor.
const exportHops = 3

// Publish implements outbox.Targets.
func (e exports) Publish(ctx context.Context, shard uint64, p queue.Publish) (queue.PublishResult, error) {
	if gone, _ := e.Gone(ctx, shard); gone {
		return queue.PublishResult{}, code.New(code.UnknownQueue, "the queue of shard %d was deleted", shard)
	}
	if e.n.member.Withholds(e.n.id, e.shard) {
		return queue.PublishResult{}, e.n.member.Divergent(e.shard)
	}
	if older, _ := e.n.member.Behind(shard, queue.LevelLimits); older != 0 {
		p = partition.WithoutPriorities(p)
	}
	res, err := e.n.carry(ctx, shard, &queue.Enqueue{Stamp: 1, Publishes: []queue.Publish{p}})
	if err != nil {
		return queue.PublishResult{}, err
	}
	return res.Publishes[0], nil
}

// carry applies a command that carriedOf takes, at whichever host can. It is a movetask.Carrier.
func (n *Node) carry(ctx context.Context, shard uint64, c queue.Command) (queue.Result, error) {
	if older, unheard := n.member.Behind(shard, queue.LevelEnds); older != 0 || unheard != 0 {
		c = queue.WithoutPasts(c)
	}
	res, err := n.carryHere(ctx, shard, c)
	for range exportHops {
		host := hostOfRefusal(err)
		if host == 0 || host == n.id {
			break
		}
		res, err = n.carryAt(ctx, host, shard, c)
	}
	return res, causeOf(err)
}

// deleteMessage is an api.DeleteMessageFunc.
func (n *Node) deleteMessage(ctx context.Context, shard uint64, a queue.Address) (deleted bool, _ error) {
	res, err := n.carry(ctx, shard, &queue.Retention{Stamp: 1, Remove: []queue.Address{a}})
	return len(res.Acks) == 1 && res.Acks[0] == queue.AckDone, err
}

// causeOf returns the refusal inside an *api.ElsewhereError, and any other error as it is.
func causeOf(err error) error {
	if where, ok := errors.AsType[*api.ElsewhereError](err); ok {
		return where.Cause
	}
	return err
}

// hostOfRefusal is the host that a refusal without effect sends the caller to; 0: none.
func hostOfRefusal(err error) uint64 {
	e := code.Of(err)
	if e == nil || e.Effect != code.EffectNone || e.Code != code.StaleLeader && e.Code != code.NotReplica {
		return 0
	}
	return e.LeaderHost
}

// carryHere applies a carried command, or says which host to ask.
func (n *Node) carryHere(ctx context.Context, shard uint64, c queue.Command) (res queue.Result, _ error) {
	part, err := n.member.Wake(ctx, shard)
	if err != nil {
		return res, asPassing(err, code.NotReplica)
	}
	if queue.HasPasts(c) && !part.KeepsPasts(ctx) { // A refusal would hold up the messages.
		c = queue.WithoutPasts(c)
	}
	switch c := c.(type) {
	case *queue.Enqueue:
		res = queue.Result{Code: code.OK, Publishes: make([]queue.PublishResult, 1)}
		res.Publishes[0], err = part.PublishExport(ctx, c.Publishes[0])
	case *queue.Retention:
		res, err = part.RemoveLetters(ctx, c.Remove, c.Moves...)
	}
	return res, asPassing(err, code.NotReplica)
}

// carryAt applies a carried command at another host.
func (n *Node) carryAt(ctx context.Context, host, shard uint64, command queue.Command) (queue.Result, error) {
	raw, err := queue.EncodeCommand(nil, command)
	if err != nil {
		return queue.Result{}, err
	}
	c, base := n.raft.Peers().Client(host)
	resp, err := peerv1connect.NewOutboxServiceClient(c, base).Publish(ctx, connect.NewRequest(&peerv1.OutboxPublishRequest{Shard: shard, Command: raw}))
	if err != nil {
		return queue.Result{}, peer.FromConnect(err)
	}
	res, err := queue.DecodeResult(resp.Msg.GetResult())
	if _, publishes := command.(*queue.Enqueue); err != nil || publishes && len(res.Publishes) != 1 {
		return queue.Result{}, code.Maybe(code.Internal, err, "the answer of host %d cannot be read", host)
	}
	return res, nil
}

// exportService takes what the outboxes of other hosts carry.
type exportService struct{ n *Node }

// Publish implements peerv1connect.OutboxServiceHandler.
func (s exportService) Publish(ctx context.Context, r *connect.Request[peerv1.OutboxPublishRequest]) (*connect.Response[peerv1.OutboxPublishResponse], error) {
	c, err := carriedOf(r.Msg.GetCommand())
	if err != nil {
		return nil, peer.ToConnect(err)
	}
	res, err := s.n.carryHere(ctx, r.Msg.GetShard(), c)
	if err != nil {
		return nil, peer.ToConnect(causeOf(err))
	}
	return connect.NewResponse(&peerv1.OutboxPublishResponse{Result: queue.EncodeResult(nil, &res)}), nil
}

// carriedOf reads the publish of an outbox, or the publish or the removal of a redrive or move task.
func carriedOf(raw []byte) (queue.Command, error) {
	c, err := queue.DecodeCommand(raw)
	if err != nil {
		return nil, code.New(code.Malformed, "%v", err)
	}
	switch c := c.(type) {
	case *queue.Enqueue:
		if p := c.Publishes; len(p) == 1 &&
			(p[0].Producer.Kind == queue.ProducerOutbox || p[0].Only != "" || p[0].Whole) {
			return c, nil
		}
	case *queue.Retention:
		if len(c.Remove)+len(c.Moves) > 0 {
			return c, nil
		}
	}
	return nil, code.New(code.InvalidArgument,
		"command: it is to be one publish of a dead-letter outbox, or a step of a redrive")
}

// mayNameDeadLetterQueue refuses a dead-letter queue that does not exist, or from which dead letters come back to the queue
// itself. Two changes at once may get past it: a count of hops then ends the loop.
func (n *Node) mayNameDeadLetterQueue(ctx context.Context, shard uint64, name string) error {
	if name == "" {
		return nil
	}
	source, _, ok := exports{n, shard}.Source()
	if !ok {
		return code.New(code.UnknownQueue, "")
	}
	if err := queue.ValidateName(name); err != nil {
		return code.New(code.InvalidName, "config.dead_letter_queue: %v", err)
	}
	ways := [][]string{{name}}
	seen := map[string]bool{}
	for len(ways) > 0 {
		way := ways[0]
		ways = ways[1:]
		last := way[len(way)-1]
		switch {
		case last == source:
			return loopRefused(source, shownWay(ctx, way))
		case len(way) > outbox.MaxHops:
			return code.New(code.InvalidArgument, "config.dead_letter_queue: %s leads through more than %d dead-letter queues: shorten the chain",
				strings.Join(shownWay(ctx, way), " -> "), outbox.MaxHops)
		case seen[last]:
			continue
		}
		seen[last] = true
		q, err := n.member.Queue(ctx, last)
		if code.Is(err, code.UnknownQueue) && len(way) > 1 {
			continue // it is missing: nothing comes through it
		}
		if code.Is(err, code.UnknownQueue) { // Another tenant's queue of that name is of no use.
			return code.New(code.UnknownQueue, "%s", advice.NoQueue(api.TenantOf(ctx), api.ReaderOf(ctx).Name(last)))
		}
		if err != nil {
			return err
		}
		next, err := n.deadLetterQueuesOf(ctx, q)
		if err != nil && !api.ReaderOf(ctx).Show(last) {
			return code.New(code.Unavailable,
				"config.dead_letter_queue: a queue behind it cannot be read: repeat later")
		}
		if err != nil {
			return fmt.Errorf("the chain of dead-letter queues cannot be checked for a loop: %w", err)
		}
		for _, to := range next {
			ways = append(ways, append(append([]string(nil), way...), to))
		}
	}
	return nil
}

// shownWay returns a chain of dead-letter queues as the caller may read it.
func shownWay(ctx context.Context, way []string) (shown []string) {
	for _, name := range way {
		shown = append(shown, api.ReaderOf(ctx).Name(name))
	}
	return shown
}

func loopRefused(source string, way []string) error {
	return code.New(code.InvalidArgument, "config.dead_letter_queue: dead letters of queue %s would come back to it (%s -> %s): name a queue that does not lead there",
		source, source, strings.Join(way, " -> "))
}

// deadLetterQueuesOf lists the queues that the groups of a queue name for their dead letters.
func (n *Node) deadLetterQueuesOf(ctx context.Context, q catalog.Queue) (names []string, err error) {
	err = n.member.Read(ctx, q.Shards[0], func(part *partition.Partition) error {
		if err := part.Barrier(ctx); err != nil {
			return err
		}
		for _, g := range part.State().Groups() {
			if to := g.Config.DeadLetterQueue; to != "" {
				names = append(names, to)
			}
		}
		return nil
	})
	if err == nil {
		return names, nil
	}
	var where *api.ElsewhereError
	if !errors.As(err, &where) {
		return nil, err
	}
	c, base := api.ForwardTenant(n.raft.Peers().Client)(where.Host)
	ctx = fleet.AsOwner(ctx, n.member.View(), q)
	resp, err := tierqv1connect.NewGroupServiceClient(c, base, connect.WithGRPC()).ListGroups(ctx, connect.NewRequest(&tierqv1.ListGroupsRequest{Queue: q.Name, Partition: new(uint32)}))
	if err != nil {
		return nil, peer.FromConnect(err)
	}
	for _, g := range resp.Msg.GetGroups() {
		if to := g.GetConfig().GetDeadLetterQueue(); to != "" {
			names = append(names, to)
		}
	}
	return names, nil
}
