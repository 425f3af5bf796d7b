package client

import (
	"context"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// SetStandby marks a full host as a standby, or removes the mark. A standby leads and delivers only while no other
// replica can. The call takes the role operator.
func (c *Client) SetStandby(ctx context.Context, host uint64, standby bool) error {
	stub := func(a *apis) method[tierqv1.SetStandbyRequest, tierqv1.SetStandbyResponse] {
		return a.standby().SetStandby
	}
	_, err := call(ctx, c, write(true), stub, &tierqv1.SetStandbyRequest{Host: host, Standby: standby})
	return err
}
