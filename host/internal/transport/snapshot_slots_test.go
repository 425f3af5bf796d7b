package transport

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/faketime"
)

func TestStatesWaitForASlotOnlyWhileOthersGetOn(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		s, began := newSnapshotSlots(2), time.Now()
		require.True(t, s.await(nil))
		s.force()
		time.AfterFunc(time.Second, s.free)
		require.True(t, s.await(nil))
		require.Equal(t, time.Second, time.Since(began))

		require.False(t, s.await(nil))
		require.False(t, s.await(nil))
		require.Equal(t, time.Second+slotStall, time.Since(began), "behind a stalled link, later states do not wait")
	})
}
