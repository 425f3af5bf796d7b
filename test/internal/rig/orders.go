//go:build linux

package rig

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/client"
)

// PublishOrders publishes n orders of about 256 bytes. Order i has the key order-i, the header order=i, and a body that
// begins with {"order":i,.
func PublishOrders(t *testing.T, c *client.Client, queue string, n int) {
	for at := 0; at < n; at += 2000 {
		batch := make([]client.Message, min(n-at, 2000))
		for i := range batch {
			batch[i] = client.Message{
				Key: fmt.Append(nil, "order-", at+i), Body: fmt.Appendf(nil, `{"order":%d,"note":"%0230d"}`, at+i, 0),
				Headers: []client.Header{{Name: "order", Value: fmt.Append(nil, at+i)}},
			}
		}
		_, err := c.Publish(t.Context(), queue, batch...)
		require.NoError(t, err)
	}
}

// FailSome receives n messages, and nacks each for six hours.
func FailSome(t *testing.T, c *client.Client, queue, group string, n int) {
	for n > 0 {
		receipts := receiveSome(t, c, queue, group, n)
		results, err := c.Nack(t.Context(), queue, group, 6*time.Hour, "timeout", receipts...)
		require.NoError(t, err)
		for _, r := range results {
			require.Nil(t, r.Err)
		}
		n -= len(receipts)
	}
}

// AwaitRetried acks messages until n have come in their second attempt.
func AwaitRetried(t *testing.T, c *client.Client, queue, group string, n int) {
	for deadline := time.Now().Add(time.Minute); n > 0; {
		require.True(t, time.Now().Before(deadline), "%d messages have not come again", n)
		ds, err := c.Receive(t.Context(), queue, group, client.ReceiveOptions{Max: 500, Wait: time.Second})
		require.NoError(t, err)
		var receipts []string
		for _, d := range ds {
			if receipts = append(receipts, d.Receipt); d.Attempt == 2 {
				n--
			}
		}
		if len(receipts) > 0 {
			_, err = c.Ack(t.Context(), queue, group, receipts...)
			require.NoError(t, err)
		}
	}
}

func receiveSome(t *testing.T, c *client.Client, queue, group string, most int) (receipts []string) {
	ds, err := c.Receive(t.Context(), queue, group, client.ReceiveOptions{Max: min(most, 500), Wait: 20 * time.Second})
	require.NoError(t, err)
	require.NotEmpty(t, ds)
	for _, d := range ds {
		receipts = append(receipts, d.Receipt)
	}
	return receipts
}
