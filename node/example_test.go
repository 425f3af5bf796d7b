package node_test

import (
	"context"
	"fmt"
	"log"
	"os"

	"github.com/tierq/tierq/node"
	"github.com/tierq/tierq/queue/client"
)

// A program embeds a single server, and calls the server with the client.
func Example() {
	dir, err := os.MkdirTemp("", "tierq")
	check(err)
	defer os.RemoveAll(dir)

	cfg, err := node.SingleOptions{Data: dir, API: "127.0.0.1:0", Admin: "off"}.Config()
	check(err)
	n, err := node.Open(cfg, node.Listeners{}, nil)
	check(err)
	defer n.Close()
	ctx, stop := context.WithCancel(context.Background())
	defer stop()
	check(n.AwaitReady(ctx))

	c, err := client.New(client.Options{Addrs: []string{n.APIAddr().String()}})
	check(err)
	defer c.Close(context.WithoutCancel(ctx))
	check(c.EnsureQueue(ctx, "orders", client.QueueSpec{}))
	_, err = c.Publish(ctx, "orders", client.Message{Body: []byte("2 books")})
	check(err)
	check(c.Consume(ctx, "orders", "", func(_ context.Context, d *client.Delivery) error {
		fmt.Printf("%s: %s\n", d.Queue, d.Body)
		stop()
		return nil
	}, client.ConsumeOptions{}))
	// Output: orders: 2 books
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
