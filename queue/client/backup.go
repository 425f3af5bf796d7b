package client

import (
	"context"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// HoldLetters begins, renews or ends the hold under which a backup saves several queues. The call takes an operator.
func (c *Client) HoldLetters(ctx context.Context,
	req *tierqv1.HoldLettersRequest) (*tierqv1.HoldLettersResponse, error) {
	stub := func(a *apis) method[tierqv1.HoldLettersRequest, tierqv1.HoldLettersResponse] {
		return a.backup().HoldLetters
	}
	return call(ctx, c, write(true), stub, req)
}
