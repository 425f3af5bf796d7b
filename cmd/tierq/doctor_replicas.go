package main

import (
	"context"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

// examineStanding reports what anti-entropy has found in a partition. The result is nil if the hosts do not tell.
func (d *examination) examineStanding(ctx context.Context, c *client.Client, t target) *tierqv1.CheckStatusResponse {
	st, err := c.CheckStatus(ctx, t.queue, t.partition)
	if err != nil {
		if !code.Is(err, code.Malformed) { // Hosts of an older version run no rounds.
			d.check("standing", t.String(), false, resultWarn, "%v", err)
		}
		return nil
	}
	d.Standing(t.forDoctor(), st)
	return st
}

// examineDigests compares the replicas as they are now. The last round may be nil.
func (d *examination) examineDigests(ctx context.Context, c *client.Client, t target, last *tierqv1.CheckRound) {
	res, err := c.ShardDigest(ctx, t.queue, t.partition)
	if err != nil {
		d.check("digests", t.queue, false, resultWarn, "%v", err)
		return
	}
	d.Digests(t.forDoctor(), res.Replicas, last)
}
