package nodetest_test

import (
	"context"
	"fmt"
	"log"
	"time"

	"github.com/tierq/tierq/node/nodetest"
	"github.com/tierq/tierq/queue/client"
)

// A delay of an hour passes at once. In a test, nodetest.New(t) replaces Open and Close.
func Example() {
	h, err := nodetest.Open(nodetest.Options{})
	if err != nil {
		log.Fatal(err)
	}
	defer h.Close()
	ctx := context.Background()
	if err := h.Client.EnsureQueue(ctx, "mail", client.QueueSpec{}); err != nil {
		log.Fatal(err)
	}
	h.Go(func(ctx context.Context) error {
		return h.Client.Consume(ctx, "mail", "", func(_ context.Context, d *client.Delivery) error {
			fmt.Printf("sent: %s\n", d.Body)
			return nil
		}, client.ConsumeOptions{})
	})

	if _, err := h.Client.Publish(ctx, "mail", client.Message{Body: []byte("reminder"), Delay: time.Hour}); err != nil {
		log.Fatal(err)
	}
	h.WaitIdle("mail", "")
	fmt.Println("an hour passes")
	h.Advance(time.Hour)
	h.WaitIdle("mail", "")
	// Output:
	// an hour passes
	// sent: reminder
}
