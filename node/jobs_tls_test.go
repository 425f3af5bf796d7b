package node

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/client/jobs"
)

func TestJobsOverTLS(t *testing.T) { fleettest.Run(t, testJobsOverTLS) }

func testJobsOverTLS(t *testing.T) {
	f := openTLS(t)
	c := f.client(f.apiC, client.Options{})
	ctx, stop := context.WithTimeout(t.Context(), time.Minute)
	defer stop()
	require.NoError(t, c.EnsureQueue(ctx, "mail", client.QueueSpec{KeyOrder: true}))
	const welcome jobs.Kind[string] = "welcome"
	_, err := welcome.EnqueueWith(ctx, jobs.Queue{Client: c, Name: "mail"}, "ada", jobs.Options{Key: "k"})
	require.NoError(t, err)

	route := welcome.Handle(func(context.Context, jobs.Job[string]) error { stop(); return nil })
	require.NoError(t, jobs.Worker{Queue: "mail", Routes: []jobs.Route{route}}.Run(ctx, c))
	groups, err := c.ListGroups(t.Context(), "mail")
	require.NoError(t, err)
	require.EqualValues(t, 1, groups[0].Acked)
}
