package partition

import (
	"context"

	"github.com/tierq/tierq/queue"
)

// A shard's clock moves by at most an hour a command, so it lags after a long rest. Apply ends nothing by age until
// that clock has caught up.

// clockLags says whether the shard's clock is so far behind that the next command may be clamped.
func (p *Partition) clockLags(m queue.Meta) bool { return p.raft.Stamp() > m.Clock+queue.Hour/2 }

// catchUpClock brings the shard's clock near the host's, before a publish that depends on that clock.
func (p *Partition) catchUpClock(ctx context.Context) error {
	for p.clockLags(p.reader.Meta()) {
		if _, err := p.proposed(ctx, &queue.Retention{Stamp: p.raft.Stamp()}); err != nil {
			return notBegun(err)
		}
	}
	return nil
}

// keepsTooLong says whether only the lag of the shard's clock keeps the messages that a first group has skipped. They
// would take the room of a publish.
func (p *Partition) keepsTooLong(m queue.Meta) bool {
	return m.KeptTo != 0 && m.KeptUntil <= p.raft.Stamp() && p.clockLags(m)
}
