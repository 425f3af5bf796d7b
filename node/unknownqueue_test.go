package node

import (
	"io"
	"net/http"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
)

func TestEmptyQueueNameAsksWhich(t *testing.T) { fleettest.Run(t, testEmptyQueueNameAsksWhich) }

func testEmptyQueueNameAsksWhich(t *testing.T) {
	d, _ := devFleet(t)
	for _, call := range [][2]string{
		{"QueueService/Publish", `,"messages":[{}]`}, {"QueueService/DescribeQueue", ""},
		{"QueueService/DeleteQueue", ""}, {"GroupService/Receive", ""}, {"GroupService/Ack", `,"receipts":["r"]`},
		{"GroupService/CreateGroup", `,"name":"g"`}, {"GroupService/DeleteGroup", `,"name":"g"`},
		{"AdminService/PauseQueue", ""}, {"AdminService/ConfigureQueue", `,"options":{"version":1}`},
		{"AdminService/GrowQueue", `,"partitions":2`}, {"AdminService/GrowQueue", `,"cancel":true`},
		{"AdminService/Browse", ""}, {"CheckService/BeginCheck", ""},
	} {
		resp, err := http.Post("http://"+d.Nodes[0].APIAddr().String()+"/tierq.v1."+call[0], "application/json",
			strings.NewReader(`{"queueName":"orders"`+call[1]+`}`))
		require.NoError(t, err)
		text, err := io.ReadAll(resp.Body)
		require.NoError(t, err)
		require.NoError(t, resp.Body.Close())
		assert.Contains(t, string(text), "UNKNOWN_QUEUE (0x0008): queue: say which", call)
		require.Equal(t, "queueName", resp.Header.Get("Tierq-Ignored-Fields"))
	}
}
