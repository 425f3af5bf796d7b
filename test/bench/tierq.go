package main

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
	"sync"
	"time"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/rig"
)

// setup is how a system runs TierQ.
type setup struct {
	binary    *string // is read at the start, because the program may be built after the systems are chosen
	witnesses uint32
	noUpgrade bool
}

// tierq is a fleet of three hosts in processes of their own.
type tierq struct {
	setup
	version string
	addrs   []string
	client  *client.Client
	crowd   []*client.Client
	row     int
	queues  []string
	// The shared client has a lane for each queue, whose answers come in order. One lane does for the whole crowd.
	lanes     []*lane
	crowdLane *lane
}

// lane is one goroutine that waits for futures, in the order of their publishes.
type lane struct {
	pending chan future
	stop    context.CancelFunc
	waiter  sync.WaitGroup
}

type future struct {
	*client.Future
	done func(error)
}

// newLane has room for size futures. It should be more than are ever in flight, or a publish waits for the lane.
func newLane(size int) *lane {
	ctx, stop := context.WithCancel(context.Background())
	l := &lane{pending: make(chan future, size), stop: stop}
	l.waiter.Go(func() {
		for f := range l.pending {
			_, err := f.Wait(ctx)
			f.done(err)
		}
	})
	return l
}

// close fails what is not answered. No publish may come after it.
func (l *lane) close() {
	l.stop()
	close(l.pending)
	l.waiter.Wait()
}

func (u setup) start(ctx context.Context, s *servers) (peer, error) {
	binary := *u.binary
	version, err := exec.CommandContext(ctx, binary, "--version").Output()
	if err != nil {
		return nil, fmt.Errorf("%s --version: %w", binary, err)
	}
	t := &tierq{setup: u, version: strings.TrimPrefix(strings.TrimSpace(string(version)), "tierq version ")}
	if t.addrs, err = startHosts(s, binary, int(u.witnesses)); err != nil {
		return nil, err
	}
	options := client.Options{Addrs: t.addrs, Unordered: true, MaxBatchesInFlight: 4, NoUpgrade: u.noUpgrade}
	if t.client, err = client.New(options); err != nil {
		return nil, err
	}
	t.crowdLane = newLane(1 << 18)
	if err := untilReady(ctx, func() error { return t.formed(ctx) }); err != nil {
		t.Close()
		return nil, err
	}
	return t, nil
}

// startHosts returns the hosts' API addresses.
func startHosts(s *servers, binary string, witnesses int) (addrs []string, err error) {
	fleet := make([]rig.Place, 3)
	for i := range fleet {
		role := "full"
		if i >= len(fleet)-witnesses {
			role = "witness"
		}
		// The paths are relative to the servers' directory, in which the hosts run.
		if fleet[i], err = rig.NewPlace(".", uint64(i+1), role); err != nil {
			return nil, err
		}
	}
	for _, h := range fleet {
		if s.admins = append(s.admins, h.Admin); h.API != "" {
			addrs = append(addrs, h.API)
		}
		if err := s.write(h.Config, h.YAML("warn", fleet)); err != nil {
			return nil, err
		}
		if err := s.run(h.Dir, nil, binary, h.Verb(), "--config", s.path(h.Config)); err != nil {
			return nil, err
		}
	}
	return addrs, nil
}

func (t *tierq) formed(ctx context.Context) error {
	status, err := t.client.FleetStatus(ctx)
	if n := len(status.GetHosts()); err == nil && n != 3 {
		return fmt.Errorf("the fleet has %d hosts", n)
	}
	return err
}

func (t *tierq) Version() string { return t.version }

func (t *tierq) Queues(ctx context.Context, n int) error {
	for _, q := range t.queues {
		if err := t.client.DeleteQueue(ctx, q); err != nil {
			return err
		}
	}
	for _, l := range t.lanes {
		l.close()
	}
	t.row++
	t.queues, t.lanes = nil, nil
	for i := range n {
		name := fmt.Sprintf("bench-%d-%d", t.row, i)
		create := &tierqv1.CreateQueueRequest{Name: name, Replicas: 3 - t.witnesses, Witnesses: t.witnesses}
		if _, err := t.client.CreateQueue(ctx, create); err != nil {
			return err
		}
		t.queues, t.lanes = append(t.queues, name), append(t.lanes, newLane(max(inFlight, 1<<15/n)))
	}
	return nil
}

func (t *tierq) Connect(_ context.Context, clients int) error {
	closeClients(t.crowd)
	t.crowd = nil
	for range clients {
		c, err := client.New(client.Options{Addrs: t.addrs, NoUpgrade: t.noUpgrade})
		if err != nil {
			return err
		}
		t.crowd = append(t.crowd, c)
	}
	return nil
}

func (t *tierq) Sync(ctx context.Context, queue int, body []byte) error {
	_, err := t.client.Publish(ctx, t.queues[queue], client.Message{Body: body})
	return err
}

func (t *tierq) Async(ctx context.Context, by, queue int, body []byte, done func(error)) {
	c, l := t.client, t.lanes[queue]
	if by != shared {
		c, l = t.crowd[by], t.crowdLane
	}
	l.pending <- future{c.PublishAsync(ctx, t.queues[queue], client.Message{Body: body}), done}
}

func (t *tierq) Consume(ctx context.Context, queue int, handle func([]byte)) error {
	return t.client.Consume(ctx, t.queues[queue], "", func(_ context.Context, d *client.Delivery) error {
		handle(d.Body)
		return nil
	}, client.ConsumeOptions{Concurrency: 4, MaxInFlight: 4096, DrainTimeout: time.Second})
}

func (t *tierq) Close() {
	closeClients(append(t.crowd, t.client))
	for _, l := range append(t.lanes, t.crowdLane) {
		l.close()
	}
}

// closeClients gives all clients together a second for what they still hold.
func closeClients(clients []*client.Client) {
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	for _, c := range clients {
		_ = c.Close(ctx)
	}
}
