package partition

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
)

func TestSpan(t *testing.T) {
	for ms, want := range map[uint64]string{
		0: "0s", 90_000: "1m30s", queue.Day + 1: "1 day 1ms", 30 * queue.Day: "30 days",
		uint64(queue.MaxStamp): "3257812 days 5h31m50.655s",
	} {
		require.Equal(t, want, span(ms))
	}
}

// The shard's clock may be behind the stamp, and must not hide a message whose time is past.
func TestDueTimeBecomesAbsolute(t *testing.T) {
	pp := &pendingPublish{ttls: []time.Duration{time.Second, time.Second}}
	pp.publish.Messages = []queue.Message{{VisibleAt: 900}, {VisibleAt: 5000}}
	pp.makeAbsolute(rightTime(1000))
	require.Equal(t, []queue.Message{{ExpiresAt: 2000}, {VisibleAt: 5000, ExpiresAt: 6000}}, pp.publish.Messages)
}
