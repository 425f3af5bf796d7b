package nodetest

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

func TestExpiredMessagesAreCountedAndReported(t *testing.T) {
	fleettest.Run(t, func(t *testing.T) {
		r := newRig(t, New, client.QueueSpec{Partitions: 3, TTL: time.Minute}, client.GroupSpec{})
		for range 7 {
			_, err := r.Client.Publish(t.Context(), "q", slices.Repeat([]client.Message{{}}, 111)...)
			require.NoError(t, err)
		}
		r.Advance(2 * time.Minute)
		r.awaitFinding("unprocessed", "group g has not processed 777 messages that expired and 0 that were dropped")
		require.EventuallyWithT(t, func(c *assert.CollectT) {
			e, err := r.Client.ExplainGroup(t.Context(), &tierqv1.ExplainGroupRequest{Queue: "q", Group: "g"})
			require.NoError(c, err)
			assert.Equal(c, []uint64{777, 777}, []uint64{e.Ends.Stored, e.Ends.Expired})
			assert.Contains(c, e.Text, "777 messages have ended unprocessed (777 expired, 0 dropped, 0 removed)")
		}, time.Minute, 20*time.Millisecond)
		r.Advance(time.Hour)
		r.awaitFinding("unprocessed", "")
	})
}

func TestAQueueWithoutAGroupReportsItsDrops(t *testing.T) {
	fleettest.Run(t, func(t *testing.T) {
		r := newRig(t, New, client.QueueSpec{MaxMessages: 2, DropOldest: true}, client.GroupSpec{})
		require.NoError(t, r.Client.DeleteGroup(t.Context(), "q", "g"))
		for range 5 {
			r.publish(client.Message{})
		}
		r.awaitFinding("unprocessed", "3 messages have expired or were dropped while the queue had no group")
		r.Advance(time.Hour + time.Minute)
		r.awaitFinding("unprocessed", "")
	})
}
