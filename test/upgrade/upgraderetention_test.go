//go:build linux && upgrade

package upgrade

import (
	"errors"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/test/internal/rig"
	"github.com/tierq/tierq/test/internal/sqsuser"
)

// TestUpgradeRetention: a retention that is raised in a mixed fleet names the older host, and keeps the messages that
// the release has stored. The test takes the minute of SQS's shortest retention.
func TestUpgradeRetention(t *testing.T) {
	t.Parallel()
	onlyBelow(t, queue.LevelLimits)
	if theRelease(t).first {
		t.Skip("the first release has no SQS")
	}
	type members = map[string]any
	u := startRelease(t, 2, 1)
	upgraded, older := u.Full()[0], u.Full()[1]
	sqs := func(at *rig.Host, action string, in members, out any) error {
		in["QueueName"], in["QueueUrl"] = "q", "q"
		return sqsuser.NewCaller(t, at.API, 1).SQS(t.Context(), action, in, out)
	}
	retention := func(seconds string) members {
		return members{"Attributes": members{"MessageRetentionPeriod": seconds}}
	}
	rig.Eventually(t, rig.ReadyWithin, "the queue is created", func() error {
		return sqs(older, "CreateQueue", retention("60"), new(members))
	})
	u.queues = append(u.queues, "q")
	u.swap(upgraded, rig.Program(t))
	c := u.Client(client.Options{Addrs: []string{older.API}})
	_, err := c.SetLabels(t.Context(), "q", map[string]string{"a": "b"}, 1)
	require.True(t, code.Is(err, code.LimitReached), "%v", err)

	require.NoError(t, sqs(older, "SendMessage", members{"MessageBody": "saved"}, new(members)))
	_, err = c.Publish(t.Context(), "q", client.Message{Body: []byte("native, so it shows the end of the old period")})
	require.NoError(t, err)
	require.ErrorContains(t, sqs(upgraded, "SetQueueAttributes", retention("3600"), nil), "runs an older version")
	u.swap(older, rig.Program(t))

	rig.Eventually(t, 3*time.Minute, "the old period is over", func() error {
		q, err := c.DescribeQueue(t.Context(), "q")
		if err == nil && q.GetMessages() > 1 {
			err = errors.New("both messages are stored")
		}
		return err
	})
	var got struct{ Messages []struct{ Body string } }
	require.NoError(t, sqs(older, "ReceiveMessage", members{"WaitTimeSeconds": 10}, &got))
	require.Equal(t, []struct{ Body string }{{"saved"}}, got.Messages)
}
