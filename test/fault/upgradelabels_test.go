//go:build linux && upgrade

package fault

import (
	"testing"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
	"github.com/tierq/tierq/queue/client"
)

// TestUpgradeLabels: a fleet refuses labels and tokens for SQS until its last host is upgraded, which is a witness.
func TestUpgradeLabels(t *testing.T) {
	onlyFromTheFirstRelease(t)
	u := startRelease(t, 2, 1)
	upgraded, older, witness := u.full()[0], u.full()[1], u.hosts[2]
	u.oldCommand("queue", "create", "q")
	u.queues = append(u.queues, "q")
	u.swap(upgraded, tierq(t))

	queues := tierqv1connect.NewQueueServiceClient(u.plainHTTP(), "http://"+upgraded.api)
	create := func() error {
		m := &tierqv1.CreateQueueRequest{Name: "labelled", Labels: map[string]string{"a": "b"}}
		_, err := queues.CreateQueue(t.Context(), connect.NewRequest(m))
		return err
	}
	token := func(at *host) error {
		c := u.client(client.Options{Addrs: []string{at.api}})
		_, err := c.CreateToken(t.Context(), &tierqv1.Token{Roles: []string{"produce"}, Sqs: true})
		return err
	}
	refusedUntilUpgraded(t, create)
	refusedUntilUpgraded(t, func() error { return token(upgraded) })
	require.ErrorContains(t, token(older), "finish the upgrade")
	u.swap(older, tierq(t))
	refusedUntilUpgraded(t, create)
	tokens, err := u.client(client.Options{}).ListTokens(t.Context())
	require.NoError(t, err)
	require.Empty(t, tokens, "the plain token that the older host made is revoked")

	u.swap(witness, tierq(t))
	eventually(t, readyWithin, "the queue is created", create)
	require.NoError(t, token(upgraded))
}
