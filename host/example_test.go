package host_test

import (
	"context"
	"fmt"
	"log"
	"os"
	"path/filepath"
	"time"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/freeport"
	"github.com/tierq/tierq/queue"
)

// Two full hosts and a witness store a message. Each host would have a machine of its own.
func Example() {
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	dir := must(os.MkdirTemp("", "tierq"))
	defer os.RemoveAll(dir)

	address := func() string { return fmt.Sprint("127.0.0.1:", must(freeport.Get())) }
	fleet := []host.HostSpec{
		{ID: 1, Role: catalog.HostFull, RaftAddr: address(), PeerAddr: address()},
		{ID: 2, Role: catalog.HostFull, RaftAddr: address(), PeerAddr: address()},
		{ID: 3, Role: catalog.HostWitness, RaftAddr: address(), PeerAddr: address()},
	}
	var hosts []*host.RaftHost
	for _, spec := range fleet {
		data := filepath.Join(dir, fmt.Sprint(spec.ID))
		h := must(host.Open(host.Config{HostID: spec.ID, Hosts: fleet, DataDir: data}))
		defer h.Close()
		h.Start()
		hosts = append(hosts, h)
	}
	for _, h := range hosts {
		check(h.AwaitReady(ctx))
	}

	// The operation id makes it safe to repeat the creation. A program draws a random id.
	create := catalog.CreateQueue{OperationID: 7141, Name: "orders", Replicas: 2, Witnesses: 1}
	var q catalog.Queue
	repeat(ctx, func() (err error) {
		q, err = hosts[0].CreateQueue(ctx, create)
		return err
	})
	shard := q.Shards[0]

	// The producer and its seq make it safe to repeat the publish. A program draws this id too.
	publish := queue.Publish{
		Producer: queue.Producer{Kind: queue.ProducerClient, ID: 2718},
		Messages: []queue.Message{{Seq: 1, Body: []byte("2 books")}},
	}
	var result queue.Result
	repeat(ctx, func() error {
		stamp, err := hosts[0].Stamp(shard)
		if err != nil {
			return err
		}
		cmd := must(queue.EncodeCommand(nil, &queue.Enqueue{Stamp: stamp, Publishes: []queue.Publish{publish}}))
		result, err = hosts[0].Propose(ctx, shard, cmd)
		return err
	})
	stored := result.Publishes[0].Messages[0]
	fmt.Println("publish:", stored.Code, "at address", stored.Address)

	// After ReadIndex, the other full host has everything that was committed before.
	repeat(ctx, func() error { return hosts[1].ReadIndex(ctx, shard) })
	state, _ := hosts[1].Reader(shard)
	m, _, err := state.Message(stored.Address)
	check(err)
	fmt.Printf("host 2 reads: %s\n", m.Body)
	_, hasState := hosts[2].Reader(shard)
	fmt.Println("the witness has messages:", hasState)
	// Output:
	// publish: OK at address @1
	// host 2 reads: 2 books
	// the witness has messages: false
}

// repeat calls f until it succeeds. A call fails while a shard starts, or elects a leader.
func repeat(ctx context.Context, f func() error) {
	for err := f(); err != nil; err = f() {
		select {
		case <-ctx.Done():
			log.Fatal(err)
		case <-time.After(20 * time.Millisecond):
		}
	}
}

func must[T any](v T, err error) T {
	check(err)
	return v
}

func check(err error) {
	if err != nil {
		log.Fatal(err)
	}
}
