package client_test

import (
	"context"
	"fmt"
	"log"

	"github.com/tierq/tierq/node/nodetest"
	"github.com/tierq/tierq/queue/client"
)

func Example() {
	h, err := nodetest.Open(nodetest.Options{}) // a host for this example
	if err != nil {
		log.Fatal(err)
	}
	defer h.Close()

	ctx, stop := context.WithCancel(context.Background()) // A program uses signal.NotifyContext.
	defer stop()
	c, err := client.New(client.Options{Addrs: h.Addrs})
	if err != nil {
		log.Fatal(err)
	}
	defer c.Close(context.WithoutCancel(ctx)) // ctx has ended by then

	if err := c.EnsureQueue(ctx, "orders", client.QueueSpec{}); err != nil {
		log.Fatal(err)
	}
	order := client.Message{Body: []byte("2 books"), Headers: []client.Header{{Name: "shop", Value: []byte("north")}}}
	if _, err := c.Publish(ctx, "orders", order); err != nil {
		log.Fatal(err)
	}

	err = c.Consume(ctx, "orders", "", func(_ context.Context, d *client.Delivery) error {
		fmt.Printf("%s from %s, attempt %d\n", d.Body, d.Header("shop"), d.Attempt)
		stop()
		return nil // acks the message
	}, client.ConsumeOptions{})
	fmt.Println("stopped:", err)
	// Output:
	// 2 books from north, attempt 1
	// stopped: <nil>
}
