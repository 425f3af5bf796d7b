package movetask

import (
	"context"
	"slices"

	"github.com/tierq/tierq/node/internal/apierror"
	"github.com/tierq/tierq/node/internal/route"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// callGroup redrives or counts the letters that lie in the group itself, in one partition from an address on.
func (r *redrive) callGroup(ctx context.Context, from place, most int,
	dryRun bool) (*tierqv1.RedriveDeadLettersResponse, error) {
	m := &tierqv1.RedriveDeadLettersRequest{
		Queue: r.source.Name, Group: r.moved.Group, Partition: &from.partition, Limit: uint64(most), DryRun: dryRun,
	}
	if named := r.moved.Addresses; len(named) > 0 {
		i, _ := slices.BinarySearch(named, from.address)
		if m.Addresses = named[i:]; len(m.Addresses) == 0 {
			return &tierqv1.RedriveDeadLettersResponse{}, nil
		}
	} else {
		m.FromAddress, m.ReasonPrefix = from.address, r.moved.ReasonPrefix
	}
	if m.OlderThanMs = r.moved.OlderMs; m.OlderThanMs > 0 {
		now, err := r.Now()
		if err != nil {
			return nil, err
		}
		m.OlderThanMs += uint64(now) - min(uint64(now), r.moved.StartedMs)
	}
	return route.Call(ctx, r.Services.Groups.RedriveDeadLetters, m)
}

// redriveInGroup takes one step, and returns the next address or 0.
func (r *redrive) redriveInGroup(ctx context.Context, most int) (next uint64, _ error) {
	out, err := r.callGroup(ctx, place{r.at.Part, r.at.From}, most, false)
	if err != nil {
		r.recount = apierror.Of(err).Effect != code.EffectNone
		r.underWay = r.underWay || r.recount
		return 0, err
	}
	r.at.Redriven += out.GetRedriven()
	if len(r.moved.Addresses) == 0 && !r.underWay { // A named letter may be a moved one.
		r.at.Skipped += out.GetSkipped()
	}
	// An answer that is short may hide a command of unknown outcome.
	short := out.GetNextAddress() != 0 && out.GetRedriven() > 0 && out.GetRedriven()+out.GetSkipped() < uint64(most)
	r.recount, r.underWay = short || r.underWay && out.GetSkipped() > 0, short
	return out.GetNextAddress(), nil
}

// countInGroup counts the letters from an address up to another.
func (r *redrive) countInGroup(ctx context.Context, from place, end uint64) (uint64, error) {
	all, err := r.countFrom(ctx, from)
	if err != nil || all == 0 {
		return 0, err
	}
	later, err := r.countFrom(ctx, place{from.partition, end + 1})
	return all - min(all, later), err
}

func (r *redrive) countFrom(ctx context.Context, from place) (n uint64, _ error) {
	for more := true; more; more = from.address != 0 {
		read, done := r.reading(ctx)
		out, err := r.callGroup(read, from, 0, true)
		if done(); err != nil {
			return 0, err
		}
		n, from.address = n+out.GetMatched(), out.GetNextAddress()
	}
	return n, nil
}
