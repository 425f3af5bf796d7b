package nodetest_test

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"
	"go.uber.org/zap/zaptest/observer"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/nodetest"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

// Each way to receive warns of a default group that it creates beside a named group, wherever the home is.
func TestAReceiveWarnsOfTheDefaultGroup(t *testing.T) {
	fleettest.Run(t, testAReceiveWarnsOfTheDefaultGroup)
}

func testAReceiveWarnsOfTheDefaultGroup(t *testing.T) {
	f, ctx := nodetest.NewFleet(t), t.Context()
	const warning = "beside group workers.*`tierq group delete %s '\\$default'`$"
	queues := 0
	newQueue := func(partitions uint32, groups ...string) string {
		queues++
		name := fmt.Sprint("q", queues)
		_, err := f.Client.CreateQueue(ctx, &tierqv1.CreateQueueRequest{Name: name, Partitions: partitions})
		require.NoError(t, err)
		for _, group := range groups {
			_, err = f.Client.CreateGroup(ctx, &tierqv1.CreateGroupRequest{Queue: name, Name: group})
			require.NoError(t, err)
		}
		_, err = f.Client.Publish(ctx, name, client.Message{Body: []byte("x")})
		require.NoError(t, err)
		return name
	}
	logging := func(addr string) (*client.Client, *observer.ObservedLogs) {
		core, logs := observer.New(zap.WarnLevel)
		c, err := client.New(client.Options{Addrs: []string{addr}, Logger: zap.New(core)})
		require.NoError(t, err)
		t.Cleanup(func() { _ = c.Close(context.Background()) })
		return c, logs
	}
	warned := func(logs *observer.ObservedLogs, queue string) {
		t.Helper()
		lines := logs.FilterMessageSnippet("$default").FilterField(zap.String("queue", queue)).All()
		require.Len(t, lines, 1)
		require.Regexp(t, fmt.Sprintf(warning, queue), lines[0].Message)
	}
	overHTTP := func(addr, queue, query string) string {
		res, err := http.Post("http://"+addr+"/v1/queues/"+queue+"/receive?wait=10s"+query, "", nil)
		require.NoError(t, err)
		defer func() { _ = res.Body.Close() }()
		require.Equal(t, http.StatusOK, res.StatusCode)
		var answer struct{ Warning string }
		require.NoError(t, json.NewDecoder(res.Body).Decode(&answer))
		return answer.Warning
	}

	for i, addr := range f.Addrs {
		partitions := uint32(1 + 2*i)
		c, logs := logging(addr)
		queue := newQueue(partitions, "workers")
		for _, wait := range []time.Duration{10 * time.Second, client.NoWait} {
			_, err := c.Receive(ctx, queue, "", client.ReceiveOptions{Wait: wait})
			require.NoError(t, err)
		}
		warned(logs, queue)

		queue = newQueue(partitions, "workers")
		stop := f.Go(func(ctx context.Context) error {
			return c.Consume(ctx, queue, "", func(context.Context, *client.Delivery) error { return nil },
				client.ConsumeOptions{})
		})
		f.WaitIdle(queue, "")
		stop()
		warned(logs, queue)

		queue = newQueue(partitions, "workers")
		require.Regexp(t, fmt.Sprintf(warning, queue), overHTTP(addr, queue, ""))
		require.Empty(t, overHTTP(addr, queue, "&group=workers"))
	}

	require.Empty(t, overHTTP(f.Addr, newQueue(1), ""), "the default group is the only one")
	queue := newQueue(1, "workers")
	c, _ := logging(f.Addr)
	got, err := c.Receive(ctx, queue, "", client.ReceiveOptions{Wait: 10 * time.Second})
	require.NoError(t, err)
	_, err = c.Ack(ctx, queue, "", got[0].Receipt)
	require.NoError(t, err)
	_, err = c.Publish(ctx, queue, client.Message{Body: []byte("y")})
	require.NoError(t, err)
	require.Empty(t, overHTTP(f.Addr, queue, ""), "the default group is in use")
}
