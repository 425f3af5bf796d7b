package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/nats-io/nats-server/v2/server"
	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"
)

// natsNode is the argument under which this binary runs one JetStream node.
const natsNode = "nats-node"

// nodes is a JetStream cluster of three processes with sync always: the fsync is before the confirmation, as TierQ's.
type nodes struct {
	url    string
	shared []*natsClient // the queues take them by turns
	crowd  []*natsClient
	row    int
	queues []string
}

// natsClient is one connection. The library calls it back with each answer, which is cheaper than its futures.
type natsClient struct {
	jetstream.JetStream

	mu      sync.Mutex
	pending map[*nats.Msg]func(error)
}

func startNATS(ctx context.Context, s *servers) (peer, error) {
	ports, err := freePorts(6)
	if err != nil {
		return nil, err
	}
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	var routes, urls []string
	for i := range 3 {
		urls, routes = append(urls, "nats://"+loopback(ports[2*i])), append(routes, "nats://"+loopback(ports[2*i+1]))
	}
	for i := range 3 {
		name, port, route := fmt.Sprint("node", i+1), strconv.Itoa(ports[2*i]), strconv.Itoa(ports[2*i+1])
		args := []string{natsNode, name, port, route, s.path(name), strings.Join(routes, ",")}
		if err := s.run(name, nil, self, args...); err != nil {
			return nil, err
		}
	}
	n := &nodes{url: strings.Join(urls, ",")}
	if err := untilReady(ctx, func() error { return n.connect(ctx) }); err != nil {
		n.Close()
		return nil, err
	}
	return n, nil
}

// connect fails until the cluster can hold a stream. It opens most shared connections after that, so that they spread
// over all nodes.
func (n *nodes) connect(ctx context.Context) (err error) {
	if n.shared, err = n.dial(n.shared, 1); err != nil {
		return err
	}
	try, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()
	if _, err := n.shared[0].CreateOrUpdateStream(try, streamConfig("probe")); err != nil {
		return err
	}
	if err := n.shared[0].DeleteStream(ctx, "probe"); err != nil {
		return err
	}
	n.shared, err = n.dial(n.shared, 8)
	return err
}

// dial adds clients until there are want. It returns those that it has even after an error.
func (n *nodes) dial(clients []*natsClient, want int) ([]*natsClient, error) {
	for len(clients) < want {
		conn, err := nats.Connect(n.url, nats.MaxReconnects(-1))
		if err != nil {
			return clients, err
		}
		c := &natsClient{pending: map[*nats.Msg]func(error){}}
		c.JetStream, err = jetstream.New(conn,
			jetstream.WithPublishAsyncMaxPending(maxUnconfirmed),
			jetstream.WithPublishAsyncAckHandler(func(_ jetstream.JetStream, m *nats.Msg, _ *jetstream.PubAck) {
				c.answer(m, nil)
			}),
			jetstream.WithPublishAsyncErrHandler(func(_ jetstream.JetStream, m *nats.Msg, err error) {
				c.answer(m, err)
			}))
		if err != nil {
			conn.Close()
			return clients, err
		}
		clients = append(clients, c)
	}
	return clients, nil
}

func (c *natsClient) publish(m *nats.Msg, done func(error)) {
	c.mu.Lock()
	c.pending[m] = done
	c.mu.Unlock()
	// A full window makes the publish wait, as it does in the other drivers. The library gives up after 200 ms.
	_, err := c.PublishMsgAsync(m)
	if errors.Is(err, jetstream.ErrTooManyStalledMsgs) {
		_, err = c.PublishMsgAsync(m, jetstream.WithStallWait(closeTime/2))
	}
	if err != nil {
		c.answer(m, err)
	}
}

func (c *natsClient) answer(m *nats.Msg, err error) {
	c.mu.Lock()
	done := c.pending[m]
	delete(c.pending, m)
	c.mu.Unlock()
	if done != nil {
		done(err)
	}
}

func streamConfig(name string) jetstream.StreamConfig {
	return jetstream.StreamConfig{
		Name: name, Subjects: []string{name}, Replicas: 3,
		Storage: jetstream.FileStorage, Retention: jetstream.WorkQueuePolicy,
	}
}

func (n *nodes) Version() string { return n.shared[0].Conn().ConnectedServerVersion() }

func (n *nodes) Queues(ctx context.Context, count int) error {
	ctx, cancel := context.WithTimeout(ctx, setupTime) // without a deadline the library allows a call 5 s
	defer cancel()
	for _, q := range n.queues {
		if err := n.shared[0].DeleteStream(ctx, q); err != nil {
			return err
		}
	}
	n.row++
	n.queues = nil
	for i := range count {
		name := fmt.Sprintf("bench-%d-%d", n.row, i)
		if _, err := n.shared[0].CreateStream(ctx, streamConfig(name)); err != nil {
			return err
		}
		n.queues = append(n.queues, name)
	}
	return nil
}

func (n *nodes) of(queue int) *natsClient { return n.shared[queue%len(n.shared)] }

func (n *nodes) Connect(_ context.Context, clients int) (err error) {
	for _, c := range n.crowd {
		c.Conn().Close()
	}
	n.crowd, err = n.dial(nil, clients)
	return err
}

func (n *nodes) Sync(ctx context.Context, queue int, body []byte) error {
	_, err := n.of(queue).Publish(ctx, n.queues[queue], body)
	return err
}

func (n *nodes) Async(_ context.Context, by, queue int, body []byte, done func(error)) {
	c := n.of(queue)
	if by != shared {
		c = n.crowd[by]
	}
	c.publish(&nats.Msg{Subject: n.queues[queue], Data: body}, done)
}

func (n *nodes) Consume(ctx context.Context, queue int, handle func([]byte)) error {
	create, cancel := context.WithTimeout(ctx, drainTime)
	defer cancel()
	c, err := n.of(queue).CreateOrUpdateConsumer(create, n.queues[queue], jetstream.ConsumerConfig{
		Durable: "bench", AckPolicy: jetstream.AckExplicitPolicy, MaxAckPending: mostWaiting,
	})
	if err != nil {
		return err
	}
	// A new consumer's first pull can get lost. The library pulls again after two missed heartbeats, by default 30 s.
	cc, err := c.Consume(func(m jetstream.Msg) {
		handle(m.Data())
		_ = m.Ack()
	}, jetstream.PullMaxMessages(1000), jetstream.PullHeartbeat(time.Second))
	if err != nil {
		return err
	}
	<-ctx.Done()
	cc.Stop()
	return ctx.Err()
}

func (n *nodes) Close() {
	for _, c := range append(n.crowd, n.shared...) {
		c.Conn().Close()
	}
}

// runNATSNode runs one node until it is killed: name, client port, route port, store, routes.
func runNATSNode(args []string) {
	port, _ := strconv.Atoi(args[1])
	route, _ := strconv.Atoi(args[2])
	s, err := server.NewServer(&server.Options{
		ServerName: args[0], Host: "127.0.0.1", Port: port, NoSigs: true,
		JetStream: true, StoreDir: args[3], SyncAlways: true,
		Cluster: server.ClusterOpts{Name: "bench", Host: "127.0.0.1", Port: route},
		Routes:  server.RoutesFromStr(args[4]),
	})
	if err != nil {
		fmt.Fprintln(os.Stderr, "nats node:", err)
		os.Exit(1)
	}
	s.Start()
	s.WaitForShutdown()
}
