package partition

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/home"
)

// Settle ends or extends leases, at the group's home.
func (p *Partition) Settle(ctx context.Context, r api.Settle) ([]api.SettleResult, error) {
	g, err := p.FindGroup(ctx, r.Group)
	if err != nil {
		return nil, err
	}
	if r.Kind == api.SettleLeave {
		return nil, p.withHome(r.Group, p.keeper.Leave(r.Group, r.Consumer))
	}
	if _, known := holds[r.Hold]; !known {
		return nil, code.New(code.InvalidArgument, "hold: %.32q: use key or group", r.Hold)
	}
	var warning string
	if r.Kind != api.SettleAck {
		warning = fitSettle(&r, p.reader.Meta().Options, g.Config)
	}
	delayed := r.Kind == api.SettleRelease && r.Delay != nil
	// The others need a command only if their leases are recorded.
	if delayed || r.Reason != "" || r.Kind != api.SettleRelease && r.Kind != api.SettleUnseen {
		if g.Home == p.self { // Any other replica only names the home, however slow its own way to the quorum is.
			if err := p.mayCommit(); err != nil {
				return nil, err
			}
		}
		guarded, done, err := p.gate.guard(ctx)
		if err != nil {
			return nil, err
		}
		defer done()
		ctx = guarded
	}
	items, err := settle(ctx, p.keeper, r)
	if err != nil {
		return nil, p.withHome(r.Group, err)
	}
	if p.fence.isClosed() {
		return nil, doubted()
	}
	released := func(it home.ItemResult) bool { return it.Code == code.OK }
	if r.Hold == api.HoldGroup && slices.ContainsFunc(items, released) {
		warning = p.awaitHold(ctx, r.Group, warning)
	}
	out := make([]api.SettleResult, len(items))
	ok := 0
	for i, it := range items {
		if it.Code == code.OK { // The home has checked the MAC, and a second check would cost a twentieth of its CPU.
			out[i].Address = acceptedAddress(r.Receipts[i])
		} else if rc, err := p.receipt.Decode(r.Receipts[i]); err == nil {
			out[i].Address = rc.Address
		}
		if out[i].Already = it.Already; it.Code == code.OK {
			out[i].Warning, out[i].Lease = warning, min(r.Lease, it.Longest)
			if ok++; delayed {
				out[i].NotBefore = it.NotBefore
			}
			continue
		}
		out[i].Err = p.withHome(r.Group, settleRefusal(r, it))
	}
	if p.metrics.settled.WithLabelValues(r.Kind.String()).Add(float64(ok)); r.Hold != "" {
		p.metrics.holds.WithLabelValues(r.Hold).Add(float64(ok))
	}
	return out, nil
}

var holds = map[string]home.Hold{"": home.HoldNothing, api.HoldKey: home.HoldKey, api.HoldGroup: home.HoldGroup}

var purposes = map[api.SettleKind]home.Purpose{api.SettleNack: home.ToNack, api.SettleExtend: home.ToExtend}

func settle(ctx context.Context, k *home.Keeper, r api.Settle) ([]home.ItemResult, error) {
	if r.AcrossHomes && r.Kind != api.SettleAck {
		if err := k.Reinstate(ctx, r.Group, r.Receipts, purposes[r.Kind]); err != nil {
			return nil, err
		}
	}
	switch r.Kind {
	case api.SettleAck:
		o := home.AckOptions{Patient: r.Patient, AcrossHomes: r.AcrossHomes, LiveLease: r.LiveLease, Late: r.Late}
		return k.AckWith(ctx, r.Group, r.Receipts, o)
	case api.SettleRelease:
		o := home.ReleaseOptions{Hold: holds[r.Hold], Unsent: r.Unsent}
		o.Reason, o.GiveUpAfter, o.Worker = r.Reason, r.GiveUpAfter, r.Worker
		if r.Delay != nil {
			o.Delay = *r.Delay
		}
		return k.ReleaseWith(ctx, r.Group, r.Receipts, o)
	case api.SettleNack:
		items := make([]home.NackItem, len(r.Receipts))
		for i, rc := range r.Receipts {
			items[i] = home.NackItem{Receipt: rc, Reason: r.Reason, Detail: r.Detail, Worker: r.Worker}
			if r.Delay != nil {
				items[i].Delay, items[i].HasDelay = *r.Delay, true
			}
		}
		return k.Nack(ctx, r.Group, items)
	case api.SettleReject:
		items := make([]home.RejectItem, len(r.Receipts))
		for i, rc := range r.Receipts {
			items[i] = home.RejectItem{Receipt: rc, Reason: r.Reason, Detail: r.Detail, Worker: r.Worker}
		}
		return k.Reject(ctx, r.Group, items)
	case api.SettleUnseen:
		return k.Unseen(ctx, r.Group, r.Receipts)
	default:
		items := make([]home.ExtendItem, len(r.Receipts))
		for i, rc := range r.Receipts {
			items[i] = home.ExtendItem{Receipt: rc, Lease: r.Lease, AtMost: r.GroupLease}
		}
		return k.Extend(ctx, r.Group, items)
	}
}

// fitSettle fills in the group's lease, and shortens or leaves out what the queue or the group does not allow. A
// refusal would cost the message an attempt. The warning says what has changed.
func fitSettle(r *api.Settle, o queue.QueueOptions, c queue.GroupConfig) (warning string) {
	if c.EnsureDefaults(); r.GroupLease {
		r.Lease = time.Duration(c.LeaseMs) * time.Millisecond
	}
	var changes []string
	switch {
	case r.Hold != "" && r.Delay == nil:
		r.Hold, changes = "", append(changes, "nothing is on hold, because a hold lasts as long as the delay: give one")
	case r.Hold == api.HoldKey && o.Ordering != queue.OrderKey && !c.ByKey():
		r.Hold, changes = "", append(changes, "the message is delayed, but its key is not held, because the group "+
			"does not tell keys apart: make the group fair, give it a limit per key, or hold the group")
	}
	longest, whose := home.LongestNackDelay(o), "this queue allows (its --max-delay, or 12 h)"
	if r.Hold != "" {
		longest, whose = home.MaxHold, "a hold lasts"
	}
	if r.Delay != nil && *r.Delay > longest {
		r.Delay, changes = &longest, append(changes, fmt.Sprintf("the delay was cut to %s, the longest that %s",
			span(uint64(longest.Milliseconds())), whose))
	}
	return strings.Join(changes, "; ")
}

// settleRefusal is the error of a receipt that the home has refused.
func settleRefusal(r api.Settle, item home.ItemResult) *code.Error {
	if r.Kind == api.SettleExtend && item.Code == code.InvalidArgument {
		return code.New(item.Code, "lease_ms: %d: a lease ends at most 12 h after its delivery, and this one has %s "+
			"left: ask for less", r.Lease.Milliseconds(), item.Longest.Truncate(time.Second))
	}
	return &code.Error{Code: item.Code, Effect: cmp.Or(item.Effect, code.EffectNone)}
}
