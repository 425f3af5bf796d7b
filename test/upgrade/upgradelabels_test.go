//go:build linux && upgrade

package upgrade

import (
	"testing"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/rig"
)

// TestUpgradeLabels: a fleet refuses labels and tokens for SQS until its last host is upgraded, which is a witness.
func TestUpgradeLabels(t *testing.T) {
	t.Parallel()
	onlyFromTheFirstRelease(t)
	u := startRelease(t, 2, 1)
	upgraded, older, witness := u.Full()[0], u.Full()[1], u.Hosts[2]
	u.oldCommand("queue", "create", "q")
	u.queues = append(u.queues, "q")
	u.swap(upgraded, rig.Program(t))

	queues := tierqv1connect.NewQueueServiceClient(u.PlainHTTP(), "http://"+upgraded.API)
	create := func() error {
		m := &tierqv1.CreateQueueRequest{Name: "labelled", Labels: map[string]string{"a": "b"}}
		_, err := queues.CreateQueue(t.Context(), connect.NewRequest(m))
		return err
	}
	token := func(at *rig.Host) error {
		c := u.Client(client.Options{Addrs: []string{at.API}})
		_, err := c.CreateToken(t.Context(), &tierqv1.Token{Roles: []string{"produce"}, Sqs: true})
		return err
	}
	refusedUntilUpgraded(t, create)
	refusedUntilUpgraded(t, func() error { return token(upgraded) })
	require.ErrorContains(t, token(older), "finish the upgrade")
	u.swap(older, rig.Program(t))
	refusedUntilUpgraded(t, create)
	tokens, err := u.Client(client.Options{}).ListTokens(t.Context())
	require.NoError(t, err)
	require.Empty(t, tokens, "the plain token that the older host made is revoked")

	u.swap(witness, rig.Program(t))
	rig.Eventually(t, rig.ReadyWithin, "the queue is created", create)
	require.NoError(t, token(upgraded))
}
