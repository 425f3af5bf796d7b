package partition

import (
	"cmp"
	"context"

	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/home"
)

// Receive hands out messages at the home of a group that exists; any other host fails at once with the home's address.
// patient sets home.ReceiveRequest.Patient.
func (p *Partition) Receive(ctx context.Context, r api.Receive, patient bool) ([]api.Delivery, error) {
	req := home.ReceiveRequest{Max: r.Max, MaxBytes: r.MaxBytes, Wait: r.Wait, Consumer: r.Consumer, Patient: patient}
	req.KeepTurn, req.OnePerKey, req.Conclusive = r.KeepTurn, r.OnePerKey, r.MinIndex != 0
	if r.Lease != nil {
		req.Lease, req.HasLease = *r.Lease, true
	}
	waiting, done, err := p.gate.guard(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	got, err := p.keeper.Receive(waiting, r.Group, req)
	if len(got) == 0 {
		err = cmp.Or(refusalOf(waiting), p.emptyHanded(waiting, r.Group, err))
	}
	if err := p.fence.or(err); err != nil {
		return nil, p.withHome(r.Group, err)
	}
	return p.deliver(got), nil
}

// emptyHanded is the answer to a receive that ended with err or nothing. This host may be cut off from a fleet that has
// chosen another home, and "nothing" or "paused" would keep the consumer here.
func (p *Partition) emptyHanded(ctx context.Context, group string, err error) error {
	if err != nil && !code.Is(err, code.ConsumerLimit, code.GroupPaused) {
		return err
	}
	if refusal := p.fleet.Unconfirmed(p.shard); refusal != nil || !p.gate.behind.Load() {
		return cmp.Or(refusal, err)
	}
	ctx, cancel := Briefly(ctx)
	defer cancel()
	if refusal := p.raft.ReadIndex(ctx); refusal != nil {
		return refusal
	}
	if g, ok := p.reader.GroupByName(group); ok && g.Home != p.self {
		return code.New(code.NotOwner, "")
	}
	return err
}

// ClaimIdle takes over idle leases, at the group's home.
func (g Group) ClaimIdle(ctx context.Context, r api.ClaimIdle) (api.Claimed, error) {
	req := home.ClaimRequest{Consumer: r.Consumer, MinIdle: r.MinIdle, Max: r.Max, MaxBytes: r.MaxBytes}
	req.StrictMaxBytes = r.StrictMaxBytes
	if r.Lease != nil {
		req.Lease, req.HasLease = *r.Lease, true
	}
	got, err := g.p.keeper.ClaimIdle(ctx, r.Group, req)
	if err == nil && g.p.fence.isClosed() {
		err = doubted()
	}
	if err != nil {
		return api.Claimed{}, g.p.withHome(r.Group, err)
	}
	out := g.p.deliver(got.Deliveries)
	return api.Claimed{Deliveries: out, Dead: got.Dead, Skipped: got.Skipped, Epoch: g.info.Epoch}, nil
}

// deliver counts and translates what a home has handed out.
func (p *Partition) deliver(got []home.Delivery) []api.Delivery {
	p.metrics.delivered.Add(float64(len(got)))
	out := make([]api.Delivery, len(got))
	for i, m := range got {
		out[i] = api.Delivery{
			Message: m.Message, Receipt: m.Receipt, Attempt: m.Attempt, Lease: m.Lease, FirstDelivered: m.FirstDelivered, Reason: m.Reason, Round: m.Round,
		}
	}
	return out
}

// Settle ends or extends leases, at the group's home.
func (p *Partition) Settle(ctx context.Context, r api.Settle) ([]api.SettleResult, error) {
	g, err := p.FindGroup(ctx, r.Group)
	if err != nil {
		return nil, err
	}
	if r.Kind == api.SettleLeave {
		return nil, p.withHome(r.Group, p.keeper.Leave(r.Group, r.Consumer))
	}
	delayed := r.Kind == api.SettleRelease && r.Delay != nil
	if err := p.checkNackDelay(r.Delay); err != nil && !delayed { // The keeper checks a release.
		return nil, err
	}
	// The others need a command only if their leases are recorded.
	if delayed || r.Kind != api.SettleRelease && r.Kind != api.SettleUnseen {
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
	out := make([]api.SettleResult, len(items))
	ok := 0
	for i, it := range items {
		if rc, err := p.receipt.Decode(r.Receipts[i]); err == nil {
			out[i].Address = rc.Address
		}
		if out[i].Already = it.Already; it.Code == code.OK {
			if ok++; delayed {
				out[i].NotBefore = it.NotBefore
			}
			continue
		}
		effect := cmp.Or(it.Effect, code.EffectNone)
		out[i].Err = p.withHome(r.Group, &code.Error{Code: it.Code, Effect: effect})
	}
	if p.metrics.settled.WithLabelValues(r.Kind.String()).Add(float64(ok)); r.Hold != "" {
		p.metrics.holds.WithLabelValues(r.Hold).Add(float64(ok))
	}
	return out, nil
}

var holds = map[string]home.Hold{"": home.HoldNothing, api.HoldKey: home.HoldKey, api.HoldGroup: home.HoldGroup}

func settle(ctx context.Context, k *home.Keeper, r api.Settle) ([]home.ItemResult, error) {
	switch r.Kind {
	case api.SettleAck:
		o := home.AckOptions{Patient: r.Patient, AcrossHomes: r.AcrossHomes, LiveLease: r.LiveLease}
		return k.AckWith(ctx, r.Group, r.Receipts, o)
	case api.SettleRelease:
		hold, known := holds[r.Hold]
		if !known {
			return nil, code.New(code.InvalidArgument, "hold: %.32q: use key or group", r.Hold)
		}
		o := home.ReleaseOptions{Hold: hold, Unsent: r.Unsent}
		if r.Delay != nil {
			o.Delay = *r.Delay
		}
		return k.ReleaseWith(ctx, r.Group, r.Receipts, o)
	case api.SettleNack:
		items := make([]home.NackItem, len(r.Receipts))
		for i, rc := range r.Receipts {
			items[i] = home.NackItem{Receipt: rc, Reason: r.Reason}
			if r.Delay != nil {
				items[i].Delay, items[i].HasDelay = *r.Delay, true
			}
		}
		return k.Nack(ctx, r.Group, items)
	case api.SettleReject:
		items := make([]home.RejectItem, len(r.Receipts))
		for i, rc := range r.Receipts {
			items[i] = home.RejectItem{Receipt: rc, Reason: r.Reason}
		}
		return k.Reject(ctx, r.Group, items)
	case api.SettleUnseen:
		return k.Unseen(ctx, r.Group, r.Receipts)
	default:
		items := make([]home.ExtendItem, len(r.Receipts))
		for i, rc := range r.Receipts {
			items[i] = home.ExtendItem{Receipt: rc, Lease: r.Lease}
		}
		return k.Extend(ctx, r.Group, items)
	}
}

// Consumers lists who holds the group's messages, at the group's home.
func (g Group) Consumers(withMessages bool) (api.Consumers, error) {
	info, s := g.p.storedInfo(g.queue, g.info), g.p.HomeStats()[g.info.ID]
	out := api.Consumers{InFlight: s.Leased, Waiting: s.Waiters, Max: info.Config.MaxInFlight, HomeHost: info.HomeHost, HomeAPI: info.HomeAPI, Epoch: info.Epoch}
	unnamed := s.Leased
	for _, c := range s.Consumers {
		out.Consumers = append(out.Consumers, api.Consumer{Name: c.Name, InFlight: c.Leased, Active: c.Active})
		unnamed -= c.Leased
	}
	if unnamed > 0 {
		out.Consumers = append(out.Consumers, api.Consumer{InFlight: unnamed})
	}
	if withMessages && !g.p.IsCold() {
		return out, g.p.withHome(info.Name, g.p.addHeld(info.Name, out.Consumers))
	}
	return out, nil
}

// maxHeld bounds the held messages of one answer.
const maxHeld = 1000

func (p *Partition) addHeld(group string, consumers []api.Consumer) error {
	held, err := p.keeper.Held(group, maxHeld)
	for _, h := range held {
		for i := range consumers {
			if c := &consumers[i]; c.Name == h.Consumer {
				c.Held = append(c.Held, api.Held{Address: h.Address, Attempt: h.Attempt, For: h.HeldFor, Left: h.Left})
			}
		}
	}
	return err
}
