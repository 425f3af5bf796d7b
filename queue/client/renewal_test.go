package client_test

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/tierq/tierq/internal/fleettest"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/client/clienttest"
	"github.com/tierq/tierq/queue/code"
)

// tokenDoor stands before a fake fleet, and refuses all tokens but one.
type tokenDoor struct {
	next    http.RoundTripper
	refusal code.Code
	good    atomic.Value
	refused atomic.Int64
}

func (d *tokenDoor) RoundTrip(r *http.Request) (*http.Response, error) {
	if r.Header.Get("Authorization") == fmt.Sprint("Bearer ", d.good.Load()) {
		return d.next.RoundTrip(r)
	}
	d.refused.Add(1)
	_ = r.Body.Close()
	w := httptest.NewRecorder()
	err := connect.NewErrorWriter().Write(w, r, clienttest.Refusal(code.New(d.refusal, "no")))
	res := w.Result()
	res.ProtoMajor = 2
	return res, err
}

func behindDoor(t *testing.T, refusal code.Code) (*tokenDoor, client.Options) {
	o := quick(fleetWithQueue(t, 1).Addrs()...)
	o.EnsureDefaults()
	t.Cleanup(o.HTTPClient.CloseIdleConnections)
	d := &tokenDoor{next: o.HTTPClient.Transport, refusal: refusal}
	o.HTTPClient, o.Token = &http.Client{Transport: d}, "5ec2e7"
	return d, o
}

func consumeOneMessage(t *testing.T, c *client.Client) error {
	ctx, stop := context.WithCancel(t.Context())
	defer stop()
	handle := func(context.Context, *client.Delivery) error { stop(); return nil }
	return c.Consume(ctx, "q", "g", handle, client.ConsumeOptions{})
}

func TestFixedTokenThatHasExpiredIsFinal(t *testing.T) {
	fleettest.Run(t, testFixedTokenThatHasExpiredIsFinal)
}

func testFixedTokenThatHasExpiredIsFinal(t *testing.T) {
	door, o := behindDoor(t, code.TokenExpired)
	c := open(t, o)
	_, listing := c.ListQueues(t.Context(), "")
	_, publishing := c.Publish(t.Context(), "q", bodies(1)...)
	for _, err := range []error{listing, publishing, consumeOneMessage(t, c)} {
		requireCode(t, err, code.TokenExpired, code.EffectNone)
		require.ErrorIs(t, err, client.ErrTokenRefused)
	}
	require.EqualValues(t, 3, door.refused.Load())
}

func TestCallsOutlastATokenSourceThatIsDown(t *testing.T) {
	fleettest.Run(t, testCallsOutlastATokenSourceThatIsDown)
}

func testCallsOutlastATokenSourceThatIsDown(t *testing.T) {
	for _, refusal := range []code.Code{code.TokenExpired, code.AuthFailed} {
		door, o := behindDoor(t, refusal)
		core, logged := observer.New(zap.DebugLevel)
		o.Logger, o.TokenSource = zap.New(core), func(context.Context) (string, error) {
			if door.refused.Load() < 30 {
				return "", errors.New("cannot exchange 5ec2e7")
			}
			return "a.b.c", nil
		}
		c := open(t, o)
		door.good.Store(o.Token)
		_, err := c.Receive(t.Context(), "q", "g", client.ReceiveOptions{Wait: client.NoWait})
		require.NoError(t, err)
		door.good.Store("a.b.c")
		published := c.PublishAsync(t.Context(), "q", client.Message{})
		require.NoError(t, consumeOneMessage(t, c))
		_, err = published.Wait(t.Context())
		require.NoError(t, err)
		require.Equal(t, 1, logged.FilterMessage("the token source has failed").Len())
		require.NotContains(t, fmt.Sprint(logged.All()), o.Token)
	}
}

func TestTokenSourceThatNoHostKnowsIsFinal(t *testing.T) {
	fleettest.Run(t, testTokenSourceThatNoHostKnowsIsFinal)
}

func testTokenSourceThatNoHostKnowsIsFinal(t *testing.T) {
	_, o := behindDoor(t, code.AuthFailed)
	o.TokenSource = func(context.Context) (string, error) { return "wrong", nil }
	err := consumeOneMessage(t, open(t, o))
	requireCode(t, err, code.AuthFailed, code.EffectNone)
	require.ErrorIs(t, err, client.ErrTokenRefused)
}

func TestTokenFile(t *testing.T) { fleettest.Run(t, testTokenFile) }

func testTokenFile(t *testing.T) {
	door, o := behindDoor(t, code.TokenExpired)
	path := filepath.Join(t.TempDir(), "token")
	o.Token, o.TokenSource, o.FailFast = "", client.TokenFile(path), true
	c := open(t, o)
	list := func() error { _, err := c.ListQueues(t.Context(), ""); return err }
	requireCode(t, list(), code.Unavailable, code.EffectNone)
	require.ErrorContains(t, list(), path)
	require.Zero(t, door.refused.Load(), "no call leaves without a token")

	for _, token := range []string{"a.b.c", "d-_.e.f="} {
		door.good.Store(token)
		require.Error(t, list())
		require.NoError(t, os.WriteFile(path, []byte("\ufeff"+token+"\r\n"), 0o600))
		require.Eventually(t, func() bool { return list() == nil }, clienttest.Patience, 10*time.Millisecond)
	}
	for _, content := range []string{"", "5ec2e7\n5ec2e7", strings.Repeat("5ec2e7", 20_000)} {
		require.NoError(t, os.WriteFile(path, []byte(content), 0o600))
		_, err := o.TokenSource(t.Context())
		require.EqualError(t, err, path+" does not hold exactly one token")
	}
}

func TestNotPermittedFailsOnlyItsQueue(t *testing.T) {
	fleettest.Run(t, testNotPermittedFailsOnlyItsQueue)
}

func testNotPermittedFailsOnlyItsQueue(t *testing.T) {
	f := fleetWithQueue(t, 1)
	c := open(t, quick(f.Addrs()...))
	_, err := c.CreateQueue(t.Context(), &tierqv1.CreateQueueRequest{Name: "foreign"})
	require.NoError(t, err)
	f.SetHook(func(call clienttest.Call) (fate clienttest.Fate) {
		if call.Publish.GetQueue() == "foreign" {
			fate.Err = code.New(code.NotPermitted, "no grant")
		}
		return fate
	})
	for _, m := range bodies(20) {
		own := c.PublishAsync(t.Context(), "q", m)
		_, err := c.Publish(t.Context(), "foreign", m)
		requireCode(t, err, code.NotPermitted, code.EffectNone)
		_, err = own.Wait(t.Context())
		require.NoError(t, err)
	}
	require.Len(t, f.Bodies("q"), 20)
	require.Equal(t, client.Ready, c.Links()[f.Addr(1)])
}
