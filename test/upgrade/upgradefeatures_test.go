//go:build linux && upgrade

package upgrade

import (
	"fmt"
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
	}
	u.reaches(u.release.level)
	u.swap(u.Full()[1], rig.Program(t))
	u.reaches(presentLevel)
	u.finish()
}
