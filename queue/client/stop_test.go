package client_test

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/nodetest"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

// requireUntouched receives n messages, which must be ready and at their first attempt.
func requireUntouched(t *testing.T, h *nodetest.Fleet, queue string, n int) {
	t.Helper()
	ds, err := h.Client.Receive(t.Context(), queue, "g", client.ReceiveOptions{Max: 100, Wait: client.NoWait})
	require.NoError(t, err)
	require.Len(t, ds, n)
	for _, d := range ds {
		require.EqualValues(t, 1, d.Attempt)
	}
}

var oneAttempt = client.GroupSpec{MaxAttempts: 1, Lease: time.Hour}

func TestAnInterruptedHandlerCostsNoAttempt(t *testing.T) {
	fleettest.Run(t, testAnInterruptedHandlerCostsNoAttempt)
}

func testAnInterruptedHandlerCostsNoAttempt(t *testing.T) {
	h := nodetest.New(t)
	untilInterrupted := func(ctx, _ context.Context) error { <-ctx.Done(); return ctx.Err() }
	untilStopped := func(_, ctx context.Context) error { <-ctx.Done(); return ctx.Err() }
	for name, c := range map[string]struct {
		drain  time.Duration
		closes bool
		result func(handler, consumer context.Context) error
		left   int
	}{
		"drain-timeout": {time.Millisecond, false, untilInterrupted, 3},
		"unwrapped-error": {time.Millisecond, false, func(ctx, _ context.Context) error {
			<-ctx.Done()
			return errors.New("signal: killed")
		}, 3},
		"consumers-context": {time.Hour, false, untilStopped, 3},
		"close":             {time.Hour, true, untilInterrupted, 3},
		"own-failure-counts": {time.Hour, false, func(_, ctx context.Context) error {
			<-ctx.Done()
			return errors.New("no such account")
		}, 2},
		"reject-counts": {time.Millisecond, false, func(ctx, _ context.Context) error {
			<-ctx.Done()
			return &client.Reject{Reason: "bad"}
		}, 2},
	} {
		t.Run(name, func(t *testing.T) {
			declare(t, h, name, client.QueueSpec{}, oneAttempt)
			sendKeyed(t, h, name, 3, "")
			worker := open(t, quick(h.Addrs...))
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			began, done := make(chan struct{}), make(chan error, 1)
			go func() {
				done <- worker.Consume(ctx, name, "g", func(hctx context.Context, _ *client.Delivery) error {
					close(began)
					return c.result(hctx, ctx)
				}, client.ConsumeOptions{MaxInFlight: 3, DrainTimeout: c.drain})
			}()
			next(t, began)
			if c.closes {
				require.NoError(t, worker.Close(t.Context()))
				requireCode(t, next(t, done), code.ShuttingDown, code.EffectNone)
			} else {
				stop()
				require.NoError(t, next(t, done))
			}
			requireUntouched(t, h, name, c.left)
		})
	}
}

// heldAnswer stops the consumer when the first bytes of an answer are there, and only then lets the client read them.
type heldAnswer struct {
	io.ReadCloser
	once *sync.Once
	stop func()
}

func (a heldAnswer) Read(p []byte) (int, error) {
	n, err := a.ReadCloser.Read(p)
	a.once.Do(a.stop)
	return n, err
}

func TestMessagesOnTheirWayAtAStopCostNoAttempt(t *testing.T) {
	fleettest.Run(t, testMessagesOnTheirWayAtAStopCostNoAttempt)
}

func testMessagesOnTheirWayAtAStopCostNoAttempt(t *testing.T) {
	h := nodetest.New(t)
	for call, edit := range map[string]func(*http.Request) *http.Response{
		"Consume": unchanged, "Receive": withoutStreams,
	} {
		t.Run(call, func(t *testing.T) {
			declare(t, h, call, client.QueueSpec{}, oneAttempt)
			sendKeyed(t, h, call, 3, "")
			ctx, stop := context.WithCancel(t.Context())
			defer stop()
			o := proxied(t, h, edit)
			inner := o.HTTPClient.Transport
			o.HTTPClient.Transport = roundTripper(func(r *http.Request) (*http.Response, error) {
				answer, err := inner.RoundTrip(r)
				if err == nil && strings.HasSuffix(r.URL.Path, "/"+call) {
					answer.Body = heldAnswer{answer.Body, new(sync.Once), stop}
				}
				return answer, err
			})
			require.NoError(t, open(t, o).Consume(ctx, call, "g", func(context.Context, *client.Delivery) error {
				return errors.New("a handler has begun after the stop")
			}, client.ConsumeOptions{MaxInFlight: 3}))
			requireUntouched(t, h, call, 3)
		})
	}
}

func TestAStopFreesThePlaceOfTheActiveConsumer(t *testing.T) {
	fleettest.Run(t, testAStopFreesThePlaceOfTheActiveConsumer)
}

func testAStopFreesThePlaceOfTheActiveConsumer(t *testing.T) {
	h := nodetest.NewFleet(t)
	forwarded := quick(h.Addr)
	forwarded.Forward = true
	for name, o := range map[string]client.Options{
		"streams": quick(h.Addrs...), "polls": proxied(t, h, withoutStreams), "forwarded": forwarded,
	} {
		t.Run(name, func(t *testing.T) {
			declare(t, h, name, client.QueueSpec{Partitions: 2}, client.GroupSpec{SingleActiveConsumer: true})
			send := func(p uint32) {
				_, err := h.Client.PublishWith(t.Context(), name, client.PublishOptions{Partition: &p}, client.Message{})
				require.NoError(t, err)
			}
			for p := range uint32(2) {
				_, err := h.Client.MoveGroup(t.Context(), name, "g", uint64(p+1), p)
				require.NoError(t, err)
				send(p)
			}
			stop := work(h, open(t, o), name,
				client.ConsumeOptions{Consumer: "old", Concurrency: 2, Wait: 50 * time.Millisecond},
				func(context.Context, *client.Delivery) error { return nil })
			h.WaitIdle(name, "g")
			stop()
			for p := range uint32(2) {
				send(p)
				ds, err := h.Client.Receive(t.Context(), name, "g",
					client.ReceiveOptions{Consumer: "new", Partition: &p})
				require.NoError(t, err)
				require.Len(t, ds, 1, fmt.Sprint("partition ", p, ": a wait of 5 s is half of what silence needs"))
			}
		})
	}
}
