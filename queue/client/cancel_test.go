package client_test

import (
	"context"
	"errors"
	"io"
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/internal/network"
	"github.com/tierq/tierq/node/nodetest"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

func requireCancelled(t *testing.T, err error, c code.Code, e code.Effect) {
	t.Helper()
	requireCode(t, err, c, e)
	require.ErrorIs(t, err, context.Canceled)
	require.ErrorContains(t, err, "was cancelled")
	require.NotContains(t, err.Error(), "in time")
}

func TestACallThatIsCancelledAtOnceHasNoEffect(t *testing.T) {
	fleettest.Run(t, testACallThatIsCancelledAtOnceHasNoEffect)
}

func testACallThatIsCancelledAtOnceHasNoEffect(t *testing.T) {
	h := nodetest.New(t)
	declare(t, h, "q", client.QueueSpec{Partitions: 2}, client.GroupSpec{})
	requireUntouched(t, h, "q", 0) // The client now knows the partitions.
	c := h.Client
	ctx, cancel := context.WithCancelCause(t.Context())
	cancel(errors.New("interrupt signal received"))
	for name, call := range map[string]func() error{
		"publish": func() error { _, err := c.Publish(ctx, "q", client.Message{}); return err },
		"receive": func() error { _, err := c.Receive(ctx, "q", "g", client.ReceiveOptions{}); return err },
		"ack":     func() error { _, err := c.Ack(ctx, "q", "g", "receipt"); return err },
		"delete":  func() error { return c.DeleteQueue(ctx, "q") },
		"ensure":  func() error { return c.EnsureQueue(ctx, "other", client.QueueSpec{}) },
		"save":    func() error { return c.SaveShard(ctx, h.Addr, "q", 0, io.Discard) },
	} {
		t.Run(name, func(t *testing.T) { requireCancelled(t, call(), code.Cancelled, code.EffectNone) })
	}
	requireUntouched(t, h, "q", 0)
}

// cancellingHost calls cancel at the first bytes of each request's body, and never answers.
func cancellingHost(t *testing.T, cancel func()) string {
	ln, err := network.Listen("127.0.0.1:0")
	require.NoError(t, err)
	protocols := new(http.Protocols)
	protocols.SetUnencryptedHTTP2(true)
	server := &http.Server{Protocols: protocols, Handler: http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Connect-Content-Encoding") != "" { // The client's probe for streams.
			return
		}
		_, _ = r.Body.Read(make([]byte, 1))
		cancel()
		<-r.Context().Done()
	})}
	go func() { _ = server.Serve(ln) }()
	t.Cleanup(func() { _ = server.Close() })
	return ln.Addr().String()
}

func TestACallThatIsCancelledOnItsWayBlamesNoHost(t *testing.T) {
	first := client.PublishOptions{Partition: new(uint32)}
	for name, c := range map[string]struct {
		call   func(context.Context, *client.Client) error
		code   code.Code
		effect code.Effect
	}{
		"read": {func(ctx context.Context, c *client.Client) error {
			_, err := c.DescribeQueue(ctx, "q")
			return err
		}, code.Cancelled, code.EffectNone},
		"write": {func(ctx context.Context, c *client.Client) error {
			_, err := c.CreateQueue(ctx, &tierqv1.CreateQueueRequest{Name: "q"})
			return err
		}, code.QuorumLost, code.EffectMaybe},
		"write that is not repeated": {func(ctx context.Context, c *client.Client) error {
			_, err := c.Nack(ctx, "q", "g", -1, "", "receipt")
			return err
		}, code.QuorumLost, code.EffectMaybe},
		"publish before it is sent": {func(ctx context.Context, c *client.Client) error {
			_, err := c.Publish(ctx, "q", client.Message{})
			return err
		}, code.Cancelled, code.EffectNone},
		"publish": {func(ctx context.Context, c *client.Client) error {
			_, err := c.PublishWith(ctx, "q", first, client.Message{})
			return err
		}, code.QuorumLost, code.EffectMaybe},
		"wait": {func(ctx context.Context, c *client.Client) error {
			_, err := c.PublishAsync(ctx, "q", client.Message{}).Wait(ctx)
			return err
		}, code.QuorumLost, code.EffectMaybe},
		"close": {func(ctx context.Context, c *client.Client) error {
			c.PublishAsync(ctx, "q", client.Message{})
			return c.Close(ctx)
		}, code.QuorumLost, code.EffectMaybe},
	} {
		t.Run(name, func(t *testing.T) {
			ctx, cancel := context.WithCancelCause(t.Context())
			defer cancel(nil)
			addr := cancellingHost(t, func() { cancel(errors.New("interrupt signal received")) })
			caller, err := client.New(quick(addr))
			require.NoError(t, err)
			defer func() { _ = caller.Close(ctx) }()
			requireCancelled(t, c.call(ctx, caller), c.code, c.effect)
		})
	}
}
