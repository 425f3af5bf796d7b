package doctor

import (
	"context"

	"github.com/tierq/tierq/node/doctor"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

// partitionReading holds the data that the doctor has fetched about a partition's replicas: their anti-entropy status
// (standing) and their digests. If a request was skipped, both its response and its error are nil.
type partitionReading struct {
	partition   doctor.Partition
	standing    *tierqv1.CheckStatusResponse
	standingErr error
	digests     *tierqv1.ShardDigestResponse
	digestsErr  error
}

// readStanding fetches the anti-entropy status of a partition: whether each replica is trusted or quarantined, and the
// result of the last comparison.
func readStanding(ctx context.Context, c *client.Client, p doctor.Partition) partitionReading {
	st, err := c.CheckStatus(ctx, p.Queue, p.Number)
	if code.Is(err, code.Malformed) {
		// Older hosts have no anti-entropy, so this error is not a finding.
		err = nil
	}
	return partitionReading{partition: p, standing: st, standingErr: err}
}

func (p *partitionReading) readDigests(ctx context.Context, c *client.Client) {
	p.digests, p.digestsErr = c.ShardDigest(ctx, p.partition.Queue, p.partition.Number)
}

// checkReplicas records findings about the anti-entropy status of a partition's replicas, and compares the digests that
// were fetched.
func (d *examination) checkReplicas(p partitionReading) {
	if p.standingErr != nil {
		d.check("standing", p.partition.String(), false, resultWarn, "%v", p.standingErr)
	} else if p.standing != nil {
		d.Standing(p.partition, p.standing)
	}
	if p.digestsErr != nil {
		d.check("digests", p.partition.Queue, false, resultWarn, "%v", p.digestsErr)
	} else if p.digests != nil {
		d.Digests(p.partition, p.digests.Replicas, p.standing.GetLast())
	}
}
