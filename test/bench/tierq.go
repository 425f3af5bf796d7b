package main

import (
	"cmp"
	"context"
	"fmt"
	"os/exec"
	"reflect"
	"strings"
	"sync"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/rig"
)

// handlers is the concurrency of a consumer.
const handlers = 16

// settleTime is how long a fleet is left alone after it has formed.
const settleTime = 1500 * time.Millisecond

// setup is how a system runs TierQ.
type setup struct {
	binary    *string // is read at the start, because the program may be built after the systems are chosen
	witnesses uint32
	noUpgrade bool
	tls       bool
	config    string // further lines of each host's file
}

// tierq is a fleet of three hosts in processes of their own.
type tierq struct {
	setup
	version string
	options client.Options
	client  *client.Client
	crowd   []*client.Client
	row     int
	queues  []string
	feature feature
	shaped  int64 // messages; one goroutine at a time publishes in a row with a feature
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
	s.config += u.config
	if t.options.NoUpgrade = u.noUpgrade; u.tls {
		if t.options.TLS, err = s.secure(); err != nil {
			return nil, err
		}
	}
	if t.options.Addrs, err = startHosts(s, binary, int(u.witnesses)); err != nil {
		return nil, err
	}
	if t.client, err = client.New(t.options); err != nil {
		return nil, err
	}
	t.crowdLane = newLane(1 << 18)
	if err := untilReady(ctx, func() error { return t.formed(ctx) }); err != nil {
		t.Close()
		return nil, err
	}
	// A new fleet uses its newest formats only once the hosts have told each other their versions.
	_ = pause(ctx, settleTime) // The first row reports it.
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
		config := s.config
		if s.admins = append(s.admins, h.Admin); h.API != "" {
			addrs, config = append(addrs, h.API), config+s.apiConfig
		}
		if err := s.write(h.Config, config+h.YAML("warn", fleet)); err != nil {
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
	var creates errgroup.Group
	creates.SetLimit(1 + min(n/100, callers)) // A few queues get their leaders by turns.
	for i := range n {
		name := fmt.Sprintf("bench-%d-%d", t.row, i)
		creates.Go(func() error { return t.create(ctx, name) })
		t.queues, t.lanes = append(t.queues, name), append(t.lanes, newLane(max(callers, 1<<16/n)))
	}
	return creates.Wait()
}

func (t *tierq) create(ctx context.Context, name string) error {
	spec := client.QueueSpec{Replicas: 3 - t.witnesses, Witnesses: t.witnesses, KeyOrder: t.feature.keyOrder}
	if err := t.client.EnsureQueue(ctx, name, spec); err != nil || t.feature.name == "" {
		return err
	}
	group := client.GroupSpec{Fair: t.feature.fair, KeyBatches: t.feature.keyBatches}
	return t.client.EnsureGroup(ctx, name, t.group(), group)
}

// group is the consumers' group: the default group, unless a feature needs options.
func (t *tierq) group() string { return unless(t.feature.name == "", "workers") }

func (t *tierq) Use(f *feature) { t.feature = *cmp.Or(f, &feature{}) }

func (t *tierq) Connect(_ context.Context, clients int) error {
	closeClients(t.crowd)
	t.crowd = nil
	for range clients {
		c, err := client.New(t.options)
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
	m := client.Message{Body: body}
	if t.feature.shape != nil {
		m = t.shape(m)
	}
	l.pending <- future{c.PublishAsync(ctx, t.queues[queue], m), done}
}

// shape gives a message the row's feature. Only such a message escapes to the heap.
func (t *tierq) shape(m client.Message) client.Message {
	t.shaped++
	t.feature.shape(t.shaped, &m)
	return m
}

func (t *tierq) AsyncAt(ctx context.Context, queue int, body []byte, due time.Time, done func(error)) {
	answer := t.client.PublishAsync(ctx, t.queues[queue], client.Message{Body: body, Due: due})
	t.lanes[queue].pending <- future{answer, done}
}

func (t *tierq) Consume(ctx context.Context, queue int, handle func([]byte)) error {
	options := client.ConsumeOptions{Concurrency: handlers, DrainTimeout: time.Second}
	// The older client lacks this option.
	if field := reflect.ValueOf(&options).Elem().FieldByName("KeyBatches"); field.IsValid() {
		field.SetBool(t.feature.keyBatches)
	}
	return t.client.Consume(ctx, t.queues[queue], t.group(), func(_ context.Context, d *client.Delivery) error {
		handle(d.Body)
		return nil
	}, options)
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
