//go:build linux && upgrade

package fault

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

// TestUpgradeKeepsTheFeaturesOfTheRelease: a mixed fleet refuses nothing that the release has served. That holds for
// new queues too, whose partitions begin at the lowest format level, whichever version leads them.
func TestUpgradeKeepsTheFeaturesOfTheRelease(t *testing.T) {
	if theRelease(t).first {
		t.Skip("the first release lacks these features")
	}
	u := startRelease(t, 2, 1)
	u.swap(u.full()[0], tierq(t))
	for _, h := range u.full() {
		c, name := u.client(client.Options{Addrs: []string{h.api}}), fmt.Sprint("through-", h.id)
		_, err := c.CreateQueue(t.Context(), &tierqv1.CreateQueueRequest{
			Name: name, Partitions: 4, Labels: map[string]string{"a": "b"},
		})
		require.NoError(t, err)
		u.queues = append(u.queues, name)
		u.createGroup(c, &tierqv1.CreateGroupRequest{Queue: name, Name: "g", Config: &tierqv1.GroupConfig{Fair: true}})
		large := client.Message{Headers: []client.Header{{Name: "h", Value: make([]byte, queue.MaxHeaderBytes)}}}
		published, err := c.Publish(t.Context(), name, large)
		require.NoError(t, err)
		require.Nil(t, published[0].Err)
		_, err = c.CreateToken(t.Context(), &tierqv1.Token{Roles: []string{"produce"}, Sqs: true})
		require.NoError(t, err)
		sqs := newJSONCaller(t, h.api, 1)
		require.NoError(t, sqs.sqs(t.Context(), "CreateQueue", object{"QueueName": name + "-sqs"}, &object{}))
	}
	u.reaches(u.release.level)
	u.swap(u.full()[1], tierq(t))
	u.reaches(presentLevel)
	u.finish()
}
