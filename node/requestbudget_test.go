package node

import (
	"sync"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

// Four clients, two at each host, offer three times the tenant's share at once.
func TestClientsAboveTheRequestBudgetLoseNeitherMessagesNorOrder(t *testing.T) {
	fleettest.Run(t, testClientsAboveTheRequestBudgetLoseNeitherMessagesNorOrder)
}

func testClientsAboveTheRequestBudgetLoseNeitherMessagesNorOrder(t *testing.T) {
	d, _ := devFleet(t, func(c *Config) { c.RequestBudgetBytes = minRequestBudget })
	body := make([]byte, 768<<10)
	var clients sync.WaitGroup
	defer clients.Wait()
	for i := range 4 {
		c, err := client.New(client.Options{
			Addrs: []string{d.Nodes[i%2].APIAddr().String()},
		})
		require.NoError(t, err)
		t.Cleanup(func() { _ = c.Close(t.Context()) })
		_, err = c.CreateQueue(t.Context(), &tierqv1.CreateQueueRequest{Name: "q"})
		require.NoError(t, err)
		clients.Go(func() {
			var answers []*client.Future
			for range 9 {
				answers = append(answers, c.PublishAsync(t.Context(), "q", client.Message{Body: body}))
			}
			last := uint64(0)
			for _, answer := range answers {
				if stored, err := answer.Wait(t.Context()); assert.NoError(t, err) {
					assert.Greater(t, stored.Address, last)
					last = stored.Address
				}
			}
		})
	}
}

func TestRequestBudgetInMegabytesIsRefused(t *testing.T) {
	require.ErrorContains(t, (&Config{RequestBudgetBytes: 256}).Validate(), "request_budget_bytes: 256: use 64 MiB")
}
