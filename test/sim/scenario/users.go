//go:build sim && linux && amd64

package main

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/account"
	"github.com/tierq/tierq/test/sim/internal/check"
)

const group = "g"

// users create queues, publish and consume, and check the guarantees as they go.
type users struct {
	*fleet
	client *client.Client
	queues []*queue
	// quiet ends the producers and the operator, and makes consumers ack everything at once.
	quiet     bool
	working   sync.WaitGroup // the producers
	operating sync.WaitGroup // the operator
	backup    *savedBackup   // the last backup that has succeeded
	promises  []promise
	// lastChecks are those of the features in use.
	lastChecks []func()
	// patience is the longest wait that the check of progress allows.
	patience time.Duration
}

func newUsers(f *fleet) *users {
	u := &users{fleet: f, patience: progressWithin}
	u.client = f.newClient("")
	return u
}

func (f *fleet) newClient(tenant string) *client.Client {
	o := client.Options{Addrs: f.apiAddresses(), ReconnectCap: 2 * sec, Logger: f.logger(), Tenant: tenant}
	c, err := client.New(o)
	f.must(err, "make a client")
	return c
}

// clientOf returns a client that calls only h.
func (f *fleet) clientOf(h *host) *client.Client {
	c, err := client.New(client.Options{Addrs: []string{h.address(apiPort)}, Forward: true, Logger: f.logger()})
	f.must(err, "make a client")
	return c
}

// inTenant creates a tenant, and makes it that of the users.
func (u *users) inTenant(name string) {
	u.within(createTime, "recovery: no tenant can be created", func(ctx context.Context) error {
		return u.client.PutTenant(ctx, &tierqv1.Tenant{Name: name})
	})
	u.must(u.client.Close(context.Background()), "close a client")
	u.client = u.newClient(name)
}

func (f *fleet) apiAddresses() (addresses []string) {
	for _, h := range f.fullHosts() {
		addresses = append(addresses, h.address(apiPort))
	}
	return addresses
}

// workload says how a queue is made and used.
type workload struct {
	spec client.QueueSpec
	// letters gives the group a dead-letter queue.
	letters bool
	// pause is the longest time between two bursts of publishes. With 0 the scenario publishes by itself.
	pause time.Duration
	// padding is the size of every sixth body.
	padding  int
	consumer consumer
}

// anyWorkload lets the seed choose.
func (u *users) anyWorkload(pause time.Duration) workload {
	w := workload{pause: pause, consumer: pick(u.run, streaming, polling), spec: client.QueueSpec{
		Partitions: pick[uint32](u.run, 1, 1, 2), KeyOrder: u.oneIn(3), Log: u.oneIn(2),
		StrictDurability: u.oneIn(4) && !u.config.Single,
	}}
	if w.spec.Log {
		w.spec.RetainAge = 7 * 24 * time.Hour
	}
	w.padding = pick(u.run, 0, 0, 0, 70<<10)
	w.letters = w.spec.Partitions == 1 && u.oneIn(4)
	return w
}

// queue is what the users know of a queue with one group.
type queue struct {
	workload
	name string
	// ctx ends with the queue's consumers.
	ctx            context.Context
	end            func()
	ready, deleted bool

	account  *account.Account
	messages []*message // by id, from 1
	// steady makes the consumer ack every message at once.
	steady     bool
	partitions map[uint32]*partition

	layout check.Setting[layout]
	stops  check.Stops
	// pausing says that a resume is still to come, or may yet take effect. It would end a further pause.
	pausing bool
}

type partition struct {
	homes check.Homes
	order check.Order
	acked time.Time // when an ack was last answered OK
}

func (q *queue) partition(number uint32) *partition {
	if q.partitions[number] == nil {
		q.partitions[number] = &partition{}
	}
	return q.partitions[number]
}

// addQueue creates a queue in the background, whatever the state of the fleet, and uses it until the users are quiet.
func (u *users) addQueue(w workload) *queue {
	q := &queue{workload: w, name: fmt.Sprint("q", len(u.queues)), account: account.New(),
		partitions: map[uint32]*partition{}}
	q.ctx, q.end = context.WithCancel(context.Background())
	u.queues = append(u.queues, q)
	u.working.Go(func() {
		u.create(q)
		go u.consume(q)
		for q.pause > 0 && !u.quiet && !q.deleted {
			u.burst(q)
			for end := time.Now().Add(u.upTo(q.pause)); !u.quiet && time.Now().Before(end); {
				time.Sleep(min(time.Until(end), sec))
			}
		}
	})
	return q
}

// createTime bounds a creation, which may have to wait for the end of all faults.
const createTime = 10 * time.Minute

func (u *users) create(q *queue) {
	spec := client.GroupSpec{Lease: 4 * sec, UnlimitedAttempts: true, Backoff: 200 * ms, BackoffCap: sec}
	u.within(createTime, "recovery: no queue can be created", func(ctx context.Context) error {
		if q.letters {
			spec.DeadLetterQueue = q.name + "-dead"
			if err := u.client.EnsureQueue(ctx, spec.DeadLetterQueue, client.QueueSpec{}); err != nil {
				return err
			}
		}
		if err := u.client.EnsureQueue(ctx, q.name, q.spec); err != nil {
			return err
		}
		return u.client.EnsureGroup(ctx, q.name, group, spec)
	})
	q.ready = true
	u.say("users", "%s exists: partitions %d, key order %v, log %v, strict %v, dead-letter queue %v, %s", q.name,
		q.spec.Partitions, q.spec.KeyOrder, q.spec.Log, q.spec.StrictDurability, q.letters, q.consumer)
}

// awaitQueue is addQueue, and returns once the queue exists.
func (u *users) awaitQueue(w workload) *queue {
	q := u.addQueue(w)
	for !q.ready {
		time.Sleep(10 * ms)
	}
	return q
}

// live returns the queues that exist.
func (u *users) live() []*queue {
	return slices.DeleteFunc(slices.Clone(u.queues), func(q *queue) bool { return !q.ready || q.deleted })
}

// checkAccount fails the run on the first breach that the queue's account has found.
func (u *users) checkAccount(q *queue) {
	if len(q.account.Problems) > 0 {
		u.fail("safety: %s: %s", q.name, q.account.Problems[0])
	}
}
