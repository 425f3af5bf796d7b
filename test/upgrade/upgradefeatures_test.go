//go:build linux && upgrade

package upgrade

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/rig"
	"github.com/tierq/tierq/test/internal/sqsuser"
)

// TestUpgradeKeepsTheFeaturesOfTheRelease: a mixed fleet refuses nothing that the release has served. That holds for
// new queues too, whose partitions begin at the lowest format level, whichever version leads them.
func TestUpgradeKeepsTheFeaturesOfTheRelease(t *testing.T) {
	t.Parallel()
	if theRelease(t).first {
		t.Skip("the first release lacks these features")
	}
	u := startRelease(t, 2, 1)
	u.swap(u.Full()[0], rig.Program(t))
	for _, h := range u.Full() {
		c, name := u.Client(client.Options{Addrs: []string{h.API}}), fmt.Sprint("through-", h.ID)
		_, err := c.CreateQueue(t.Context(), &tierqv1.CreateQueueRequest{
			Name: name, Partitions: 4, Labels: map[string]string{"a": "b"},
		})
		require.NoError(t, err)
		u.queues = append(u.queues, name)
		u.CreateGroup(c, &tierqv1.CreateGroupRequest{Queue: name, Name: "g", Config: &tierqv1.GroupConfig{Fair: true}})
		large := client.Message{Headers: []client.Header{{Name: "h", Value: make([]byte, queue.MaxHeaderBytes)}}}
		published, err := c.Publish(t.Context(), name, large)
		require.NoError(t, err)
		require.Nil(t, published[0].Err)
		_, err = c.CreateToken(t.Context(), &tierqv1.Token{Roles: []string{"produce"}, Sqs: true})
		require.NoError(t, err)
		sqs := sqsuser.NewCaller(t, h.API, 1)
		require.NoError(t,
			sqs.SQS(t.Context(), "CreateQueue", map[string]any{"QueueName": name + "-sqs"}, &map[string]any{}))
		if u.release.level >= queue.LevelLimits {
			u.useLevelSeven(h, name+"-seven")
		}
	}
	u.reaches(u.release.level)
	u.swap(u.Full()[1], rig.Program(t))
	u.reaches(presentLevel)
	u.finish()
}

// useLevelSeven takes a message through filters, limits, priorities, a burial and a dead-letter queue, and makes a
// schedule and a token with grants. All calls go to h, which also leads the queue.
func (u *upgrade) useLevelSeven(h *rig.Host, name string) {
	run := func(line string) string { return u.Command(h, strings.Fields(strings.ReplaceAll(line, "Q", name))...) }
	run("queue create Q")
	run("queue create Q-dead")
	u.queues = append(u.queues, name, name+"-dead")
	run("group create Q $default --filter type=a --max-in-flight-per-key 2 --dead-letter-queue Q-dead")
	u.MoveLeaderAndHome(u.Client(client.Options{}), name, h, h)
	run("schedule put Q yearly --cron @yearly --paused")
	run("token create default --allow consume:Q --expires 1d")
	run("send Q wanted --key k --header type=a --priority 3 --ttl 1h")
	run("message bury Q 1")
	rig.Eventually(u.T, rig.ReadyWithin, "the letter has moved", func() error {
		if g, err := u.Group(name, "$default"); g.GetExported() == 0 {
			return fmt.Errorf("not yet: %v", err)
		}
		return nil
	})
	u.Command(h, "snapshot", "save", "--all", u.T.TempDir())
	run("dead redrive Q --all")
	require.Equal(u.T, "wanted\n", run("receive Q --wait 20s --ack"))
}
