package partition

import (
	"cmp"
	"context"
	"slices"

	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/admission"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/home"
)

// Receive hands out messages at the home of a group that exists; any other host fails at once with the home's address.
// patient sets home.ReceiveRequest.Patient.
func (p *Partition) Receive(ctx context.Context, r api.Receive, patient bool) ([]api.Delivery, error) {
	req := home.ReceiveRequest{Max: r.Max, MaxBytes: r.MaxBytes, Wait: r.Wait, Consumer: r.Consumer, Patient: patient}
	req.KeepTurn, req.OnePerKey, req.Conclusive = r.KeepTurn, r.OnePerKey, r.MinIndex != 0
	req.MaxPerKey, req.CountExpiry = int(min(r.MaxPerKey, home.MaxReceive)), r.CountExpiry
	if answer := admission.AnswerOf(ctx); answer != nil {
		req.Memory = answer
	}
	if r.Lease != nil {
		req.Lease, req.HasLease = *r.Lease, true
	}
	waiting, done, err := p.gate.guard(ctx)
	if err != nil {
		return nil, err
	}
	defer done()
	got, err := p.suspended.receive(waiting, r.Group, req, p.keeper.Receive)
	if len(got) == 0 {
		err = cmp.Or(refusalOf(waiting), p.emptyHanded(waiting, r.Group, err))
	}
	if err := p.fence.or(err); err != nil {
		return nil, p.withHome(r.Group, err)
	}
	return p.deliver(r.Group, got), nil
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
	out := g.p.deliver(r.Group, got.Deliveries)
	return api.Claimed{Deliveries: out, Dead: got.Dead, Skipped: got.Skipped, Epoch: g.info.Epoch}, nil
}

// deliver counts and translates what a home has handed out.
func (p *Partition) deliver(group string, got []home.Delivery) []api.Delivery {
	p.metrics.delivered.Add(float64(len(got)))
	out := make([]api.Delivery, len(got))
	var perKey uint32
	if slices.ContainsFunc(got, func(d home.Delivery) bool { return len(d.Message.Key) > 0 }) {
		g, _ := p.reader.GroupByName(group)
		perKey = g.Config.Limits.MaxInFlightPerKey
	}
	for i, m := range got {
		out[i] = api.Delivery{
			Message: m.Message, Receipt: m.Receipt, Attempt: m.Attempt, Lease: m.Lease, FirstDelivered: m.FirstDelivered, Reason: m.Reason, Round: m.Round,
			MaxInFlightPerKey: perKey, MaxAttempts: m.MaxAttempts,
		}
	}
	return out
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
