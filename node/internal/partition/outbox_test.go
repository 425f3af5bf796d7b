package partition

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/faketime"
	"github.com/tierq/tierq/queue"
)

// noQuorum is a shard that answers nothing.
type noQuorum struct{ raft }

func (noQuorum) ReadIndex(ctx context.Context) error {
	<-ctx.Done()
	return ctx.Err()
}

// TestGoneWaitsLittleForAQuorum: a source without a quorum tells nothing, and leaves the round the time for the rest.
func TestGoneWaitsLittleForAQuorum(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		p := &Partition{raft: noQuorum{}}
		ctx, cancel := context.WithTimeout(t.Context(), proposeTimeout)
		defer cancel()
		begun := time.Now()
		require.Empty(t, p.Gone(ctx, []queue.GroupID{1}))
		require.Equal(t, goneTimeout, time.Since(begun))
		require.NoError(t, ctx.Err())
	})
}
