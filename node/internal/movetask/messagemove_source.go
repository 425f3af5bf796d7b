package movetask

import (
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

// suspension is how long a batch may keep a group's consumers waiting. It outlasts a change of the catalog's leader.
const suspension = api.MaxSuspension

// noMessage is an address for a bulk action that is only to suspend or resume deliveries.
var noMessage = []uint64{uint64(queue.MaxAddress)}

var (
	unfinishedStates = []tierqv1.MessageState{
		tierqv1.MessageState_MESSAGE_STATE_READY, tierqv1.MessageState_MESSAGE_STATE_IN_FLIGHT,
		tierqv1.MessageState_MESSAGE_STATE_RETRYING, tierqv1.MessageState_MESSAGE_STATE_DELAYED,
		tierqv1.MessageState_MESSAGE_STATE_BLOCKED,
	}
	movableStates = append(slices.Clone(unfinishedStates), tierqv1.MessageState_MESSAGE_STATE_DEAD)
)

// found is a message of a move's source, with its state in the source group.
type found struct {
	*tierqv1.BrowsedMessage
	state            tierqv1.MessageState
	reason, consumer string
}

func (f found) isDead() bool { return f.state == tierqv1.MessageState_MESSAGE_STATE_DEAD }
func (f found) isHeld() bool { return f.state == tierqv1.MessageState_MESSAGE_STATE_IN_FLIGHT }

func (f found) isExpired(now queue.Stamp) bool {
	return !f.isDead() && f.GetExpiresUnixMs() != 0 && f.GetExpiresUnixMs() <= uint64(now)
}

// size is what the message counts for in a queue's limits, even if it was read without its body.
func (f found) size() uint64 {
	m := messageOf(f)
	return uint64(m.Bytes()-len(m.Body)) + f.GetBodyBytes()
}

func addressesOf(messages []found) []uint64 {
	out := make([]uint64, len(messages))
	for i, m := range messages {
		out[i] = m.GetAddress()
	}
	return out
}

// groupPart is one group in one partition. Each call's context names the tenant.
type groupPart struct {
	api.Services
	queue, group string // no group: the queue has none
	partition    uint32
	// move is the id of the move that suspends the group. Another move may do so at the same time.
	move uint64
}

// act applies a bulk action to some addresses of the group.
func (g groupPart) act(ctx context.Context, m *tierqv1.ActOnMessagesRequest) (*tierqv1.ActOnMessagesResponse, error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	m.Queue, m.Group, m.Partition, m.SuspendId = g.queue, g.group, &g.partition, g.move
	out, err := route.Call(ctx, g.Messages.ActOnMessages, m)
	if err == nil && out.GetNextAddress() != 0 {
		err = code.Maybe(code.Unavailable, nil, "group %s of queue %s has handled only a part of a batch",
			g.group, g.queue)
	}
	return out, err
}

// suspend stops the group's deliveries for a time, or resumes them. It then counts the unfinished or dead messages
// among some addresses, and those of them that consumers hold.
func (g groupPart) suspend(ctx context.Context, d time.Duration, addresses []uint64) (left, held int, _ error) {
	out, err := g.act(ctx, &tierqv1.ActOnMessagesRequest{
		Act: tierqv1.Act_ACT_REMOVE, DryRun: true, Addresses: addresses, SuspendMs: new(uint32(d.Milliseconds())),
	})
	return int(out.GetMatched()), int(out.GetHeld()), err
}

// resume ends a suspension early. A suspension that it misses runs out.
func (g groupPart) resume(ctx context.Context) { _, _, _ = g.suspend(ctx, 0, noMessage) }

// remove finishes messages for the group, and resumes its deliveries. With key order, their keys get no deliveries
// until a removal of noMessage, because the keys' later messages are about to move too.
func (g groupPart) remove(ctx context.Context, addresses []uint64) error {
	_, err := g.act(ctx, &tierqv1.ActOnMessagesRequest{
		Act: tierqv1.Act_ACT_REMOVE, Addresses: addresses, TakeHeld: true, ToAddress: noMessage[0],
		SuspendMs: new(uint32),
	})
	return err
}

// groups lists the groups of the partition.
func (g groupPart) groups(ctx context.Context) ([]*tierqv1.Group, error) {
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	out, err := route.Call(ctx, g.Groups.ListGroups,
		&tierqv1.ListGroupsRequest{Queue: g.queue, Partition: &g.partition})
	return out.GetGroups(), err
}

// leaving returns those dead letters of a page that are on their way to the group's dead-letter queue. A move must not
// copy them, because they would end up in both queues.
func (g groupPart) leaving(ctx context.Context, page []found) (map[uint64]bool, error) {
	first := slices.IndexFunc(page, found.isDead)
	if first < 0 {
		return nil, nil
	}
	all, err := g.groups(ctx)
	group := named(all, g.group)
	if err != nil || group.GetConfig().GetDeadLetterQueue() == "" && group.GetExports() == 0 {
		return nil, err
	}
	// A pending letter stays in a group that no longer has a dead-letter queue.
	drains := group.GetConfig().GetDeadLetterQueue() != "" && group.GetParked() == nil
	leaving := map[uint64]bool{}
	for _, m := range page {
		leaving[m.GetAddress()] = m.isDead() // A letter that the list lacks has left already.
	}
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	for from := page[first].GetAddress(); from != 0 && from <= page[len(page)-1].GetAddress(); {
		out, err := route.Call(ctx, g.Groups.ListDeadLetters, &tierqv1.ListDeadLettersRequest{
			Queue: g.queue, Group: g.group, Partition: &g.partition, FromAddress: from, Limit: uint32(len(page)),
		})
		if err != nil {
			return nil, err
		}
		for _, d := range out.GetDeadLetters() {
			state := d.GetExportState()
			leaving[d.GetAddress()] = state == "exporting" || state == "pending" && drains
		}
		from = out.GetNextAddress()
	}
	return leaving, nil
}

// messageChoice finds the messages that a move has selected. It takes no lease.
type messageChoice struct {
	query     *tierqv1.MessageQuery // not used with addresses
	addresses []uint64              // ascending
}

// choiceOf reads the selection of a move. Without states, a query takes what the group has not finished, and also its
// dead letters if they are to stay dead.
func choiceOf(m catalog.MessageMove) (messageChoice, error) {
	c := messageChoice{query: &tierqv1.MessageQuery{}, addresses: m.Addresses}
	if err := proto.Unmarshal([]byte(m.Query), c.query); err != nil {
		return c, code.New(code.InvalidArgument, "spec.query: %v", err)
	}
	if m.Group != "" && len(c.query.States) == 0 {
		if c.query.States = unfinishedStates; m.KeepDead {
			c.query.States = movableStates
		}
	}
	return c, nil
}

// page reads for at most about a second, from one address up to another. It returns up to most messages, and the next
// address or 0.
func (c messageChoice) page(ctx context.Context, in groupPart, from, end uint64, most int,
	bodies bool) (page []found, next uint64, _ error) {
	request := &tierqv1.FindMessagesRequest{
		Queue: in.queue, Group: in.group, Partition: &in.partition, Query: c.query, FromAddress: from,
		Limit: uint32(most), WithHistory: bodies,
	}
	if !bodies {
		request.MaxBodyBytes = new(uint32)
	}
	if len(c.addresses) > 0 {
		if request.FromAddress = c.firstFrom(from); request.FromAddress == 0 {
			return nil, 0, nil
		}
		if request.Query, request.Limit = nil, c.nearby(request.FromAddress, most); in.group != "" {
			request.Query = &tierqv1.MessageQuery{States: movableStates}
		}
	}
	ctx, cancel := context.WithTimeout(ctx, stepTimeout)
	defer cancel()
	out, err := route.Call(ctx, in.Messages.FindMessages, request)
	for _, m := range out.GetMessages() {
		if a := m.GetMessage().GetAddress(); a <= end && (len(c.addresses) == 0 || c.firstFrom(a) == a) {
			page = append(page, found{m.GetMessage(), m.GetState(), m.GetReason(), m.GetConsumer()})
		}
	}
	if next = out.GetNextAddress(); next != 0 && len(c.addresses) > 0 {
		next = c.firstFrom(next)
	}
	if next > end {
		next = 0
	}
	return page, next, err
}

// firstFrom returns the first named address from an address on, or 0.
func (c messageChoice) firstFrom(address uint64) uint64 {
	if i, _ := slices.BinarySearch(c.addresses, address); i < len(c.addresses) {
		return c.addresses[i]
	}
	return 0
}

// nearby returns how many messages to read from a named address on. A search cannot name addresses, so it reads on only
// while at least a quarter of them are named.
func (c messageChoice) nearby(from uint64, most int) uint32 {
	i, _ := slices.BinarySearch(c.addresses, from)
	span := uint64(1)
	for n, a := range c.addresses[i:] {
		if a-from >= uint64(min(4*(n+1), most)) {
			break
		}
		span = a - from + 1
	}
	return uint32(span)
}

// rangesOf packs ascending addresses.
func rangesOf(addresses []uint64) (ranges []queue.AddressRange) {
	for _, a := range addresses {
		if n := len(ranges); n > 0 && uint64(ranges[n-1].Last)+1 == a {
			ranges[n-1].Last++
		} else {
			ranges = append(ranges, queue.AddressRange{First: queue.Address(a), Last: queue.Address(a)})
		}
	}
	return ranges
}

// fetchBatch reads the messages of a batch that the group still has.
func fetchBatch(ctx context.Context, in groupPart, b catalog.MessageBatch) (messages []found, _ error) {
	var c messageChoice
	for _, r := range b.Ranges {
		for a := r.First; a <= r.Last; a++ {
			c.addresses = append(c.addresses, uint64(a))
		}
	}
	for from := c.firstFrom(0); from != 0; {
		page, next, err := c.page(ctx, in, from, uint64(queue.MaxAddress), maxPage, true)
		if err != nil {
			return nil, err
		}
		messages, from = append(messages, page...), next
	}
	return messages, nil
}
