package client_test

import (
	"context"
	"errors"
	"log"
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/nodetest"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/client/clienttest"
)

func TestLongNackAfter(t *testing.T) { fleettest.Run(t, testLongNackAfter) }

func testLongNackAfter(t *testing.T) {
	const day = 24 * time.Hour
	h := nodetest.New(t)
	for name, c := range map[string]struct{ limit, asked, want time.Duration }{
		"honoured":       {0, day, day},
		"cut":            {3 * day, 10 * day, 3 * day},
		"beyond-a-year":  {0, 1000 * day, 30 * day},
		"at-least-12-h":  {time.Minute, 12 * time.Hour, 12 * time.Hour},
		"cut-to-12-h-so": {time.Minute, day, 12 * time.Hour},
	} {
		t.Run(name, func(t *testing.T) {
			declare(t, h, name, client.QueueSpec{MaxDelay: c.limit}, client.GroupSpec{})
			sendKeyed(t, h, name, 1, "")
			core, warnings := observer.New(zap.WarnLevel)
			o := quick(h.Addrs...)
			o.Logger = zap.New(core)
			stop := work(h, open(t, o), name, client.ConsumeOptions{}, func(context.Context, *client.Delivery) error {
				return &client.NackAfter{Delay: c.asked, Err: errors.New("later")}
			})
			h.WaitIdle(name, "g")
			stop()
			if c.asked == c.want {
				require.Empty(t, warnings.All())
			} else {
				require.Len(t, warnings.All(), 1)
				require.Contains(t, warnings.All()[0].ContextMap()["change"], "the delay was cut to")
			}

			h.Advance(c.want - 10*time.Minute)
			requireUntouched(t, h, name, 0)
			h.Advance(10 * time.Minute)
			ds, err := h.Client.Receive(t.Context(), name, "g", client.ReceiveOptions{})
			require.NoError(t, err)
			require.Len(t, ds, 1)
			require.EqualValues(t, 2, ds[0].Attempt)

			rs, err := h.Client.Nack(t.Context(), name, "g", 31*day, "", ds[0].Receipt)
			require.NoError(t, err)
			require.Contains(t, rs[0].Warning, "--max-delay")
		})
	}
}

type lines chan string

func (l lines) Write(p []byte) (int, error) {
	l <- string(p)
	return len(p), nil
}

func TestARefusedSettleReachesTheStandardLog(t *testing.T) {
	fleettest.Run(t, testARefusedSettleReachesTheStandardLog)
}

func testARefusedSettleReachesTheStandardLog(t *testing.T) {
	h := nodetest.New(t)
	declare(t, h, "q", client.QueueSpec{}, client.GroupSpec{MaxAttempts: 1})
	sendKeyed(t, h, "q", 1, "")
	logged := make(lines, 100)
	log.SetOutput(logged)
	defer log.SetOutput(os.Stderr)
	stop := work(h, open(t, quick(h.Addrs...)), "q", client.ConsumeOptions{},
		func(ctx context.Context, d *client.Delivery) error {
			_, err := h.Client.Reject(ctx, "q", "g", "behind the consumer's back", d.Receipt)
			return errors.Join(err, errors.New("failed"))
		})
	defer stop()
	require.Regexp(t, `tierq: a settle failed.* queue="q" group="g" partition=0 address=1 job="q/0/1" `+
		`settle="nack" messages=1 error="UNKNOWN_DELIVERY`, next(t, logged))
}

func TestConsumeRepeatsASettleUntilItCounts(t *testing.T) {
	for call, result := range map[string]error{"Ack": nil, "Reject": &client.Reject{}} {
		fleettest.Case(t, call, func(t *testing.T) {
			f := fleetWithQueue(t, 2)
			f.SetStreams(false)
			f.SetHook(func(c clienttest.Call) clienttest.Fate {
				if c.Procedure != call {
					return clienttest.Fate{}
				}
				return map[int]clienttest.Fate{1: {Moved: 1}, 2: {LoseRequest: true}, 3: {Moved: 1}}[c.N]
			})
			c := open(t, quick(f.Addrs()...))
			ctx, stop := context.WithCancel(within(t, clienttest.Patience))
			defer stop()
			_, err := c.Publish(ctx, "q", bodies(1)...)
			require.NoError(t, err)
			var settled []client.Settled
			o := client.ConsumeOptions{OnSettled: func(_ *client.Delivery, s client.Settled) {
				settled = append(settled, s)
				stop()
			}}
			handler := func(context.Context, *client.Delivery) error { return result }
			require.NoError(t, c.Consume(ctx, "q", "g", handler, o))
			require.Len(t, settled, 1)
			require.Nil(t, settled[0].Err)
			require.Equal(t, 4, f.Calls(call))
		})
	}
}
