package doctor

import (
	"context"

	"github.com/tierq/tierq/node/doctor"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

// partitionReading is what the hosts have told of a partition's replicas. A part that was not read has neither an
// answer nor an error.
type partitionReading struct {
	partition   doctor.Partition
	standing    *tierqv1.CheckStatusResponse
	standingErr error
	digests     *tierqv1.ShardDigestResponse
	digestsErr  error
}

// readStanding asks what anti-entropy has found in a partition.
func readStanding(ctx context.Context, c *client.Client, p doctor.Partition) partitionReading {
	st, err := c.CheckStatus(ctx, p.Queue, p.Number)
	if code.Is(err, code.Malformed) { // Hosts of an older version run no rounds.
		err = nil
	}
	return partitionReading{partition: p, standing: st, standingErr: err}
}

func (p *partitionReading) readDigests(ctx context.Context, c *client.Client) {
	p.digests, p.digestsErr = c.ShardDigest(ctx, p.partition.Queue, p.partition.Number)
}

// checkReplicas reports the standings, and compares the replicas as they were read.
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
