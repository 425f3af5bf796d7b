package client

import (
	"context"

	"github.com/tierq/tierq/queue/code"
)

// settleUntilKnown is settleOnce, and repeats the receipts whose outcome the home did not know when it answered. That
// happens if the commit takes longer than the try, or if the group moves meanwhile.
func (c *Client) settleUntilKnown(ctx context.Context, to route, partition *uint32, s *settling,
	receipts []string) ([]Settled, error) {
	out, err := c.settleOnce(ctx, to, partition, s, receipts)
	if err == nil || !s.repeats() {
		return out, err
	}
	ctx, cancel := c.bound(ctx, how{})
	defer cancel()
	for n := 0; ; n++ {
		var open []*Settled
		var again []string
		for i, r := range out {
			// The client's own conclusions have a cause, and come only when no repeat can help.
			if r.Err != nil && r.Err.Code == code.QuorumLost && r.Err.Cause == nil {
				open, again = append(open, &out[i]), append(again, r.Receipt)
			}
		}
		if len(open) == 0 || c.sleep(ctx, c.retryPause(n, open[0].Err)) != nil {
			return out, err
		}
		results, _ := c.settleOnce(ctx, to, partition, s, again)
		for i, r := range results {
			if r.Err != nil {
				r.Err = sticky(r.Err, true)
			}
			*open[i] = r
		}
		err = firstFailure(out)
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
