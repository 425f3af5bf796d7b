package client

import (
	"cmp"
	"context"

	"github.com/tierq/tierq/queue/code"
)

// settleUntilKnown is settleOnce, and repeats the receipts whose outcome the home did not know when it answered. That
// happens if the commit takes longer than the try, or if the group moves meanwhile.
func (c *Client) settleUntilKnown(ctx context.Context, to route, partition *uint32, s *settling,
	receipts []string) ([]Settled, error) {
	out, err := c.settleOnce(ctx, to, partition, s, receipts)
	if err == nil || len(out) == 0 || !s.repeats() {
		return out, err
	}
	ctx, cancel := c.bound(ctx, how{})
	defer cancel()
	// The client's own conclusions have a cause, and come only when no repeat can help.
	unknown := func(e *code.Error) bool { return e.Code == code.QuorumLost && e.Cause == nil }
	return c.resettle(ctx, out, unknown, func(again []string) ([]Settled, error) {
		return c.settleOnce(ctx, to, partition, s, again)
	})
}

// settle is settleOnce, and repeats single receipts that were refused for the moment, as during a change of leader.
// Nobody else would repeat them, so their finished jobs would run again.
func (n *lane) settle(ctx context.Context, how *settling, receipts []string) ([]Settled, error) {
	out, err := n.settleOnce(ctx, how, receipts)
	if err == nil {
		return out, nil
	}
	passing := func(e *code.Error) bool {
		last := cmp.Or(code.Of(e.Cause), e) // The cause of an unknown outcome is the answer to the last try.
		return judge(e, how.repeats()) == again && judge(last, how.repeats()) == again && !refusesToken(last) &&
			n.l.c.base.Err() == nil
	}
	return n.l.c.resettle(ctx, out, passing, func(again []string) ([]Settled, error) {
		return n.settleOnce(ctx, how, again)
	})
}

// resettle tries the receipts of out again while their errors are worth it, or until ctx ends.
func (c *Client) resettle(ctx context.Context, out []Settled, worth func(*code.Error) bool,
	try func(receipts []string) ([]Settled, error)) ([]Settled, error) {
	for n := 0; ; n++ {
		var open []*Settled
		var again []string
		for i, r := range out {
			if r.Err != nil && worth(r.Err) {
				open, again = append(open, &out[i]), append(again, r.Receipt)
			}
		}
		if len(open) == 0 || ctx.Err() != nil || c.sleep(ctx, c.retryPause(n, open[0].Err)) != nil {
			return out, firstFailure(out)
		}
		results, _ := try(again)
		for i, r := range results {
			if r.Err != nil && ctx.Err() != nil { // The deadline may have cut this try short.
				r.Err = withRefusal(r.Err, open[i].Err)
			}
			if r.Err != nil {
				r.Err = sticky(r.Err, open[i].Err.Effect == code.EffectMaybe)
			}
			*open[i] = r
		}
	}
}

func firstFailure(results []Settled) error {
	for _, r := range results {
		if r.Err != nil {
			return r.Err
		}
	}
	return nil
}
