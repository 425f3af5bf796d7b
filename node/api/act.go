package api

import (
	"cmp"
	"context"
	"slices"
	"time"

	"connectrpc.com/connect"

	"github.com/tierq/tierq/node/internal/route"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// Act is an act in one partition, on those of the Addresses that the search finds, or without addresses on all that it
// finds.
type Act struct {
	Find
	Act              tierqv1.Act
	Addresses        []queue.Address // in order, and each once
	Reason           string
	DryRun, TakeHeld bool
	Key              []byte // of the query; the search has that condition too
	// Suspend is for how long the group's deliveries stop, from before the act on. 0 resumes them after the act.
	Suspend   *time.Duration
	SuspendID uint64
}

// MaxHeldNamed bounds the held messages that the answer of an act names.
const MaxHeldNamed = 100

// MaxSuspension bounds Act.Suspend.
const MaxSuspension = 10 * time.Second

// buryReason is the reason of a dead letter that an operator has made without giving one.
const buryReason = "buried by an operator"

func (s messageService) ActOnMessages(ctx context.Context,
	req *connect.Request[tierqv1.ActOnMessagesRequest]) (*connect.Response[tierqv1.ActOnMessagesResponse], error) {
	m := req.Msg
	r, err := actOf(m)
	if err != nil {
		return nil, err
	}
	return route.All(ctx, s.router, m, s.actInAll, func() (*tierqv1.ActOnMessagesResponse, error) {
		out, err := s.messages.Act(ctx, r)
		if err != nil {
			return nil, err
		}
		out.NextPartition = m.GetPartition()
		for _, held := range out.HeldMessages {
			held.Partition = m.GetPartition()
		}
		return out, nil
	})
}

func actOf(m *tierqv1.ActOnMessagesRequest) (Act, error) {
	if err := checkAct(m); err != nil {
		return Act{}, err
	}
	r := Act{
		Find: Find{Queue: m.GetQueue(), Partition: m.Partition, Group: groupName(m.GetGroup())},
		Act:  m.GetAct(), Addresses: slices.Compact(slices.Sorted(slices.Values(addresses(m.GetAddresses())))),
		Reason: cmp.Or(m.GetReason(), buryReason), DryRun: m.GetDryRun(), TakeHeld: m.GetTakeHeld(),
		Key: m.GetQuery().GetKey(),
	}
	if m.SuspendMs != nil {
		r.Suspend, r.SuspendID = new(time.Duration(m.GetSuspendMs())*time.Millisecond), m.GetSuspendId()
	}
	states := queue.StatesUnfinished
	if len(r.Addresses) > 0 {
		states |= queue.StateDead
	} else if r.Act == tierqv1.Act_ACT_RETRY {
		states = queue.StateRetrying | queue.StateInFlight
	}
	var err error
	if r.Search, err = searchOf(m.GetQuery(), true, states); err != nil {
		return r, err
	}
	switch states = r.Search.In.States; {
	case states&queue.StateFinished != 0:
		return r, code.New(code.InvalidArgument, "query.states: a bulk action cannot change a finished message: "+
			"leave that state out")
	case states&queue.StatesDue != 0 && states&queue.StatesDue != queue.StatesDue:
		// The removal of a key's ready message makes the next one ready, and the act would take that one too.
		return r, code.New(code.InvalidArgument, "query.states: a bulk action turns blocked messages into ready "+
			"ones: name both states, or name addresses")
	}
	from, badFrom := addressOf("from_address", m.GetFromAddress())
	to, badTo := addressOf("to_address", m.GetToAddress())
	r.Search.From, r.Search.To = from, to
	return r, cmp.Or(badFrom, badTo)
}

func checkAct(m *tierqv1.ActOnMessagesRequest) error {
	switch named := m.GetAddresses(); {
	case m.GetAct() < tierqv1.Act_ACT_RETRY || m.GetAct() > tierqv1.Act_ACT_RECOVER:
		return code.New(code.InvalidArgument, "act: name ACT_RETRY, ACT_REMOVE, ACT_BURY or ACT_RECOVER")
	case m.GetAct() == tierqv1.Act_ACT_RECOVER && m.GetQuery().IsAboutGroup():
		return code.New(code.InvalidArgument, "query: an unmatched message has no state, reason or consumer: "+
			"leave those conditions out")
	case (len(named) > 0) == (m.GetQuery() != nil):
		return code.New(code.InvalidArgument, "addresses, query: give one of them; the empty query matches all")
	case len(named) > maxSettle:
		return code.New(code.BatchTooLarge, "addresses: %d in one call, at most %d are allowed: split it",
			len(named), maxSettle)
	case slices.ContainsFunc(named, func(a uint64) bool { return a == 0 || a > uint64(queue.MaxAddress) }):
		return code.New(code.InvalidArgument, "addresses: each lies between 1 and %d", uint64(queue.MaxAddress))
	case m.SuspendMs != nil && (len(named) == 0 || m.GetAct() == tierqv1.Act_ACT_RECOVER ||
		int64(m.GetSuspendMs()) > MaxSuspension.Milliseconds()):
		return code.New(code.InvalidArgument, "suspend_ms: use at most %d, with addresses, and not with ACT_RECOVER",
			MaxSuspension.Milliseconds())
	case m.GetReason() != "" && m.GetAct() != tierqv1.Act_ACT_BURY:
		return code.New(code.InvalidArgument, "reason: only ACT_BURY takes one; query.reason_prefix selects by reason")
	}
	return nil
}

func (s messageService) actInAll(ctx context.Context, m *tierqv1.ActOnMessagesRequest,
	n int) (*tierqv1.ActOnMessagesResponse, error) {
	if len(m.GetAddresses()) > 0 {
		return nil, code.New(code.InvalidArgument, "partition: addresses belong to one partition, and the queue has "+
			"%d: name it", n)
	}
	out, began := &tierqv1.ActOnMessagesResponse{}, time.Now()
	var err error
	out.NextPartition, out.NextAddress, err = route.Walk(ctx, n, m.GetFromPartition(), m.GetFromAddress(), 0,
		func(p uint32, from, _ uint64) (uint64, uint64, error) {
			if time.Since(began) >= SearchFor {
				return 0, max(from, 1), nil
			}
			one := route.InPartition(m, p)
			if one.FromAddress = from; p != m.GetFromPartition() {
				one.ToAddress = 0
			}
			resp, err := route.Call(ctx, s.ActOnMessages, one)
			out.Matched, out.Changed = out.Matched+resp.GetMatched(), out.Changed+resp.GetChanged()
			out.Held, out.ToAddress = out.Held+resp.GetHeld(), resp.GetToAddress()
			out.HeldMessages = append(out.HeldMessages, resp.GetHeldMessages()...)
			out.AddHolds(resp.GetHolds()...)
			out.Progress = (float64(p) + resp.GetProgress()) / float64(n)
			return 0, resp.GetNextAddress(), err
		})
	out.HeldMessages = out.HeldMessages[:min(len(out.HeldMessages), MaxHeldNamed)]
	return out, err
}
