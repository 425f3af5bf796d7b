package partition

import (
	"context"
	"fmt"

	"go.uber.org/zap"

	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/address"
	"github.com/tierq/tierq/node/internal/assign"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/home"
)

// HomeStats is what this host knows as the home of groups. A group that nobody has used here is missing.
type HomeStats map[queue.GroupID]home.GroupStats

// HomeStats returns the figures of now.
func (p *Partition) HomeStats() HomeStats {
	stats := HomeStats{}
	if p.IsCold() {
		for id, present := range p.Presences() {
			stats[id] = home.GroupStats{Group: id, Waiters: present.Waiters}
		}
		return stats
	}
	for _, s := range p.keeper.Stats() {
		stats[s.Group] = s
	}
	return stats
}

// AtHome returns nil at the group's home, or says which host that is.
func (g Group) AtHome() error {
	switch host, ok := g.p.hostOf(g.info.Home); {
	case g.info.Home == g.p.self || !ok || g.p.IsCold() && !g.p.fleet.Serves(host, g.p.shard):
		return nil
	case g.p.fleet.HandsOn(host, g.p.shard):
		return &code.Error{Code: code.Unavailable, Effect: code.EffectNone, RetryAfterMs: 100,
			Text: "the group's home is being replaced: repeat after a pause"}
	default:
		refusal := &code.Error{Code: code.NotOwner, Effect: code.EffectNone, Epoch: uint64(g.info.Epoch)}
		return g.p.fleet.Elsewhere(host, refusal)
	}
}

// HomeHost returns the host of a group's home as this replica knows it, or this host if the group is unknown here.
func (p *Partition) HomeHost(group string) uint64 {
	if g, ok := p.reader.GroupByName(group); ok {
		if host, ok := p.hostOf(g.Home); ok {
			return host
		}
	}
	return p.host
}

// withHome completes a NOT_OWNER refusal with the home's host and address.
func (p *Partition) withHome(group string, err error) error {
	if !code.Is(err, code.NotOwner) {
		return err
	}
	if p.fence.isClosed() {
		return p.fence.refusal()
	}
	g, ok := p.reader.GroupByName(group)
	if !ok {
		return err
	}
	out := *code.Of(err)
	out.Epoch = uint64(g.Epoch)
	if h, ok := p.fleet.View().HostOf(p.shard, g.Home); ok {
		out.HomeHost, out.HomeAPI = h.ID, address.Told(h.ClientAddr)
		out.Text = fmt.Sprintf("host %d%s is the home of group %s: go there, or set `forward: true` in the call",
			h.ID, address.At(h.ClientAddr), group)
	}
	return &out
}

// Move makes a replica on toHost the group's home. The home hands over, released, so that nothing waits. A home that
// is not healthy is not asked: it is replaced as a dead one is.
func (g Group) Move(ctx context.Context, to queue.ReplicaID, toHost uint64) (_ api.GroupInfo, err error) {
	p, from := g.p, g.info.Home
	switch host, ok := p.hostOf(from); {
	case from == to:
	case from == p.self:
		leases := max(g.info.Counters.Leased, uint64(p.HomeStats()[g.info.ID].Leased))
		if err = p.quotas.AdmitMove(ctx, leases, toHost); err == nil {
			err = p.keeper.Move(ctx, g.info.Name, to)
		}
	case ok && p.fleet.Fitness(host, p.shard) >= assign.Recovering:
		err = p.fleet.Elsewhere(host, &code.Error{Code: code.NotOwner, Effect: code.EffectNone})
	default:
		_, err = p.proposed(ctx, &queue.Home{
			Stamp: p.raft.Stamp(), Group: g.info.ID, ExpectedHome: from, ExpectedEpoch: g.info.Epoch, NewHome: to,
		})
	}
	return g.after(err)
}

// ReleaseHomes hands every home to another alive full replica before a stop, so that nobody has to wait for a lease.
func (p *Partition) ReleaseHomes(ctx context.Context) {
	other := p.candidates.now().Other()
	if other == 0 {
		return
	}
	if err := p.keeper.ReleaseAll(ctx, func(string) queue.ReplicaID { return other }); err != nil {
		p.log.Info("homes not handed over: they will be replaced", zap.Error(err))
	}
}

// Leave hands the homes of a replica that leaves its shard over.
func (p *Partition) Leave(ctx context.Context) error {
	if err := p.keeper.ReleaseAll(ctx, p.candidates.home); err != nil {
		return err
	}
	left := 0
	for _, g := range p.reader.Groups() {
		if g.Home == p.self {
			left++
		}
	}
	if left > 0 {
		return fmt.Errorf("%d groups have their home here", left)
	}
	return nil
}

func (p *Partition) hostOf(r queue.ReplicaID) (uint64, bool) {
	for _, f := range p.fleet.FullReplicas(p.shard) {
		if f.Replica == r {
			return f.Host, true
		}
	}
	return 0, false
}
