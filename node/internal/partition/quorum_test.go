package partition

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/faketime"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/home"
)

// farRaft takes a time for each read and each proposal.
type farRaft struct {
	raft
	takes time.Duration
}

func (farRaft) Stamp() queue.Stamp { return 1 }

func (r farRaft) ReadIndex(ctx context.Context) error {
	select {
	case <-time.After(r.takes):
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (r farRaft) Propose(ctx context.Context, _ []byte) (queue.Result, error) {
	return queue.Result{}, r.ReadIndex(ctx)
}

type heardFleet struct{ Fleet }

func (heardFleet) SilentHosts(uint64, bool) string { return "" }

func TestHomeSettlesWhileItsReadsGiveALease(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		mayCommit := func(takes time.Duration) error {
			began := time.Now()
			p := &Partition{fleet: heardFleet{}, raft: farRaft{takes: takes}, level: newQuorumLevel()}
			p.boot = func() time.Duration { return time.Since(began) }
			p.level.began(-QuorumAckTimeout)
			require.NoError(t, p.mayCommit())
			<-time.After(2 * home.DefaultHomeLease)
			defer func() { <-time.After(2 * home.DefaultHomeLease) }() // The next probe ends.
			return p.mayCommit()
		}
		require.NoError(t, mayCommit(lateRead))
		require.True(t, code.Is(mayCommit(time.Hour), code.ReadOnlyDegraded))
	})
}
