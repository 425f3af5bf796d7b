package node

import (
	"context"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/tierq/tierq/internal/fleettest"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

// The only worker of a consumer survives every way in which a handler or OnSettled can fail to return.
func TestHandlerThatPanicsFailsOnlyItsMessage(t *testing.T) {
	fleettest.Run(t, testHandlerThatPanicsFailsOnlyItsMessage)
}

func testHandlerThatPanicsFailsOnlyItsMessage(t *testing.T) {
	d, ctx := devFleet(t)
	core, logs := observer.New(zap.ErrorLevel)
	f := &partitionFleet{T: t, d: d, ctx: ctx}
	options := client.Options{Logger: zap.New(core)}
	f.c = f.client(options)
	f.queue("q", 1, nil)
	_, err := f.c.CreateGroup(ctx, &tierqv1.CreateGroupRequest{
		Queue: "q", Name: "g", Config: &tierqv1.GroupConfig{MaxAttempts: 1},
	})
	require.NoError(t, err)
	cases := []struct {
		reason string
		handle func() error
	}{
		{"panic: boom", func() error { panic("boom") }},
		{"panic: release", func() error { panic(client.ErrRelease) }},
		{"panic: bad bytes", func() error { panic("bad \xffbytes") }},
		{"panic: " + strings.Repeat("ä", 96), func() error { panic(strings.Repeat("ä", 1000)) }},
		{"the handler called runtime.Goexit", func() error { runtime.Goexit(); return nil }},
		{"panic: runtime error: invalid memory address or nil pointer dereference",
			func() error { return (*client.Reject)(nil) }},
	}
	for i := range cases { // Each is followed by a message that succeeds.
		_, err := f.c.Publish(ctx, "q", client.Message{Body: []byte{byte(i)}}, client.Message{})
		require.NoError(t, err)
	}
	consuming, stop := context.WithCancel(ctx)
	defer stop()
	var settled atomic.Int32
	require.NoError(t, f.c.Consume(consuming, "q", "g", func(_ context.Context, d *client.Delivery) error {
		if len(d.Body) == 0 {
			return nil
		}
		return cases[d.Body[0]].handle()
	}, client.ConsumeOptions{MaxInFlight: 2, OnSettled: func(d *client.Delivery, s client.Settled) {
		if s.Err == nil && int(settled.Add(1)) == 2*len(cases) {
			stop()
		}
		switch d.Address % 3 {
		case 0:
			runtime.Goexit()
		case 1:
			panic("in OnSettled")
		}
	}}))

	dead, _, err := f.c.ListDeadLetters(ctx, "q", "g", 0, 0)
	require.NoError(t, err)
	require.Len(t, dead, len(cases))
	for i, c := range cases {
		require.Equal(t, c.reason, dead[i].Reason)
	}
	groups, err := f.c.ListGroups(ctx, "q")
	require.NoError(t, err)
	require.EqualValues(t, len(cases), groups[0].Acked)
	require.Contains(t, logs.All()[0].ContextMap()["stack"], "testHandlerThatPanicsFailsOnlyItsMessage")
}
