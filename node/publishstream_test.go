package node

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

// Limits and tokens hold for the publishes of a stream that all partitions share.
func TestSharedStreamKeepsTheRules(t *testing.T) { fleettest.Run(t, testSharedStreamKeepsTheRules) }

func testSharedStreamKeepsTheRules(t *testing.T) {
	d, ctx := devFleet(t, wantTokens(t))
	admin := &partitionFleet{T: t, d: d, ctx: inTenant(t, ctx, d.Nodes)}
	o := client.Options{Token: operatorToken}
	admin.c = admin.client(o)
	admin.queue("q", 4, &tierqv1.QueueOptions{MaxBodyBytes: 100, MaxMessages: 3})
	made, err := admin.c.CreateToken(ctx, &tierqv1.Token{Tenant: testTenant, Roles: []string{"produce"}})
	require.NoError(t, err)
	for _, n := range d.Nodes[:2] {
		known := func() bool { _, ok := n.access.Bearer(made.Token); return ok }
		fleettest.Await(t, known)
	}
	full := make(chan *code.Error, 1)
	o.Token, o.RetryCap = made.Token, 50*time.Millisecond
	o.OnPublishRefused = func(_ string, e *code.Error) {
		if e.Code == code.QueueFull {
			select {
			case full <- e:
			default:
			}
		}
	}
	c := admin.client(o)
	publish := func(partition uint32, bytes int) error {
		m := client.Message{Body: make([]byte, bytes)}
		_, err := c.PublishWith(ctx, "q", client.PublishOptions{Partition: &partition}, m)
		return err
	}
	for i := range uint32(12) {
		require.NoError(t, publish(i%4, 1))
	}
	admin.refused(publish(0, 101), code.TooLarge)

	overflow := make(chan error)
	go func() { overflow <- publish(1, 1) }()
	require.Contains(t, (<-full).Text, "3 of 3 messages")
	require.NoError(t, admin.c.RevokeToken(ctx, made.Id))
	require.ErrorContains(t, <-overflow, "AUTH_FAILED")
}
