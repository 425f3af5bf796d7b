package client_test

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/client/clienttest"
	"github.com/tierq/tierq/queue/code"
)

// A partition that hangs holds up no other one. A host that answers in order needs a stream for each to that end.
func TestPartitionsShareAStream(t *testing.T) {
	for inOrder, streams := range map[bool]int{false: 1, true: 4} {
		fleettest.Case(t, fmt.Sprint("in order: ", inOrder), func(t *testing.T) {
			f := clienttest.New(t, 1)
			f.SetAnswersInOrder(inOrder)
			c, ctx := open(t, quick(f.Addrs()...)), within(t, clienttest.Patience)
			publish := func(name string) {
				_, err := c.Publish(ctx, name, client.Message{Body: []byte(name)})
				require.NoError(t, err)
			}
			for _, name := range []string{"a", "b", "c"} {
				_, err := c.CreateQueue(ctx, &tierqv1.CreateQueueRequest{Name: name})
				require.NoError(t, err)
				publish(name)
			}
			gate, held := make(chan struct{}), new(atomic.Bool)
			f.SetHook(func(call clienttest.Call) clienttest.Fate {
				if call.Publish.GetQueue() != "a" {
					return clienttest.Fate{}
				}
				held.Store(true)
				return clienttest.Fate{Hold: gate}
			})
			hanging := c.PublishAsync(ctx, "a", client.Message{Body: []byte("held")})
			require.Eventually(t, held.Load, clienttest.Patience, time.Millisecond)
			publish("b")
			publish("c")
			close(gate)
			_, err := hanging.Wait(ctx)
			require.NoError(t, err)
			require.Equal(t, []string{"a", "held"}, f.Bodies("a"))
			require.Equal(t, 6, f.Calls("Publish"))
			require.Equal(t, streams, f.Calls("PublishStream"))
		})
	}
}

// Whatever ends a direct try, the repeat has the same seq, and the caller learns the right effect.
func TestDirectTryGoesOn(t *testing.T) {
	for name, fate := range map[string]clienttest.Fate{
		"refused":      {Err: &code.Error{Code: code.NoLeader, Effect: code.EffectNone}},
		"request lost": {LoseRequest: true},
		"answer lost":  {LoseAnswer: true},
		"no answer":    {LoseRequest: true},
	} {
		fleettest.Case(t, name, func(t *testing.T) {
			if name == "no answer" {
				fate.Hold = make(chan struct{}) // A channel from outside would stop the fake clock.
			}
			f := fleetWithQueue(t, 1)
			c, ctx := open(t, quick(f.Addrs()...)), within(t, clienttest.Patience)
			_, err := c.Publish(ctx, "q", client.Message{Body: []byte("first")})
			require.NoError(t, err)
			var spoilt atomic.Bool
			f.SetHook(func(call clienttest.Call) clienttest.Fate {
				if call.Procedure == "Publish" && !spoilt.Swap(true) {
					return fate
				}
				return clienttest.Fate{}
			})
			stored, err := c.Publish(ctx, "q", client.Message{Body: []byte("second")})
			require.NoError(t, err)
			require.EqualValues(t, 2, stored[0].Seq)
			require.Equal(t, fate.LoseAnswer, stored[0].Duplicate)
			require.Equal(t, []string{"first", "second"}, f.Bodies("q"))
		})
	}
}

func TestDirectTryThatIsGivenUpIsUnknown(t *testing.T) {
	fleettest.Run(t, testDirectTryThatIsGivenUpIsUnknown)
}

func testDirectTryThatIsGivenUpIsUnknown(t *testing.T) {
	for _, by := range []string{"the caller", "Close"} {
		f := fleetWithQueue(t, 1)
		c := open(t, quick(f.Addrs()...))
		ctx, cancel := context.WithCancel(within(t, clienttest.Patience))
		_, err := c.Publish(ctx, "q", client.Message{})
		require.NoError(t, err)
		f.SetHook(func(call clienttest.Call) clienttest.Fate {
			if by == "Close" {
				ended, end := context.WithCancel(ctx)
				end()
				go c.Close(ended)
			} else {
				cancel()
			}
			return clienttest.Fate{Hold: make(chan struct{})}
		})
		_, err = c.Publish(ctx, "q", client.Message{})
		require.Equal(t, code.EffectMaybe, code.Of(err).Effect, "%s: %v", by, err)
		cancel()
	}
}
