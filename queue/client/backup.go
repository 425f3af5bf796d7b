package client

import (
	"context"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// HoldLetters begins, renews or ends the hold under which a backup saves several queues. The call takes the role
// backup or operator.
func (c *Client) HoldLetters(ctx context.Context,
	req *tierqv1.HoldLettersRequest) (*tierqv1.HoldLettersResponse, error) {
	stub := func(a *apis) method[tierqv1.HoldLettersRequest, tierqv1.HoldLettersResponse] {
		return a.backup().HoldLetters
	}
	return call(ctx, c, write(true), stub, req)
}

// RecordBackup tells the fleet that a backup of all tenants is complete and verified. The call takes the role backup
// or operator.
func (c *Client) RecordBackup(ctx context.Context, req *tierqv1.RecordBackupRequest) error {
	stub := func(a *apis) method[tierqv1.RecordBackupRequest, tierqv1.RecordBackupResponse] {
		return a.backup().RecordBackup
	}
	_, err := call(ctx, c, write(true), stub, req)
	return err
}
