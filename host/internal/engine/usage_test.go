package engine

import (
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/faketime"
	"github.com/tierq/tierq/queue"
)

// lockedState has the usage that is sent to it, and is locked until then.
type lockedState struct {
	queue.Reader
	usage chan queue.Usage
}

func (s lockedState) Usage() queue.Usage { return <-s.usage }

func TestReportDoesNotWaitForALockedState(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		var last lastUsage
		state, began := lockedState{usage: make(chan queue.Usage, 1)}, time.Now()
		state.usage <- queue.Usage{Applied: 1}
		for range 3 {
			require.Equal(t, queue.Index(1), last.of(state).Applied)
		}
		require.Equal(t, usageWait, time.Since(began), "only the first report waits")
		state.usage <- queue.Usage{Applied: 2}
		synctest.Wait()
		state.usage <- queue.Usage{Applied: 3}
		require.Equal(t, queue.Index(3), last.of(state).Applied)
	})
}
