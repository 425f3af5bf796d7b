package main

import (
	"context"
	"fmt"
	"os"

	"github.com/tierq/tierq/test/bench/internal/bare"
)

// bareHost is the argument that makes this program a host of the floor or of the bare engine.
const bareHost = "bare-host"

// bareFleet drives the hosts of package bare.
type bareFleet struct {
	addrs         []string
	shared, crowd []*bare.Conn
	queues        int
}

func startBare(ctx context.Context, s *servers, kind string) (peer, error) {
	ports, err := freePorts(3 * bare.Hosts)
	if err != nil {
		return nil, err
	}
	self, err := os.Executable()
	if err != nil {
		return nil, err
	}
	f := &bareFleet{}
	var peers []string
	for i := range bare.Hosts {
		f.addrs, s.admins = append(f.addrs, loopback(ports[3*i])), append(s.admins, loopback(ports[3*i+1]))
		peers = append(peers, loopback(ports[3*i+2]))
	}
	for i := range bare.Hosts {
		name := fmt.Sprint("host", i+1)
		args := append([]string{bareHost, kind, fmt.Sprint(i), s.path(name), f.addrs[i], s.admins[i]}, peers...)
		if err := s.run(name, nil, self, args...); err != nil {
			return nil, err
		}
	}
	for _, addr := range f.addrs {
		var c *bare.Conn
		if err := untilReady(ctx, func() (err error) {
			c, err = bare.Dial(addr, 64<<10,
				nil)
			return err
		}); err != nil {
			f.Close()
			return nil, err
		}
		f.shared = append(f.shared, c)
	}
	return f, nil
}

func (*bareFleet) Version() string { return "" }

func (f *bareFleet) Queues(ctx context.Context, n int) error {
	f.queues = n
	return awaitCalls(ctx, len(f.shared), func(done func(error)) {
		for _, c := range f.shared {
			c.Open(n, done)
		}
	})
}

// awaitCalls runs start, and waits until done has been called n times.
func awaitCalls(ctx context.Context, n int, start func(done func(error))) error {
	results := make(chan error, n)
	start(func(err error) { results <- err })
	for range n {
		select {
		case err := <-results:
			if err != nil {
				return err
			}
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return nil
}

func (f *bareFleet) Connect(_ context.Context, clients int) error {
	closeConns(f.crowd)
	f.crowd = nil
	for i := range clients {
		c, err := bare.Dial(f.addrs[i%f.queues%bare.Hosts], 256, nil) // the host of its queue: see stage.route
		if err != nil {
			return err
		}
		f.crowd = append(f.crowd, c)
	}
	return nil
}

func (f *bareFleet) Sync(ctx context.Context, queue int, body []byte) error {
	return awaitCalls(ctx, 1, func(done func(error)) { f.shared[queue%bare.Hosts].Publish(queue, body, true, done) })
}

func (f *bareFleet) Async(_ context.Context, by, queue int, body []byte, done func(error)) {
	if by == shared {
		f.shared[queue%bare.Hosts].Publish(queue, body, false, done)
	} else {
		f.crowd[by].Publish(queue, body, true, done)
	}
}

func (f *bareFleet) Consume(ctx context.Context, queue int, handle func([]byte)) error {
	c, err := bare.Dial(f.addrs[queue%bare.Hosts], 64<<10, handle)
	if err != nil {
		return err
	}
	defer c.Close()
	c.Subscribe(queue)
	<-ctx.Done()
	return nil
}

func (f *bareFleet) Close() { closeConns(append(f.crowd, f.shared...)) }

func closeConns(conns []*bare.Conn) {
	for _, c := range conns {
		c.Close()
	}
}
