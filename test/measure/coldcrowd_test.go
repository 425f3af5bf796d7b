//go:build linux

package measure

import (
	"context"
	"encoding/binary"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/account"
	"github.com/tierq/tierq/test/internal/rig"
)

const (
	// coldAfter is the only setting that is not the default. It shortens the waits between the steps.
	coldAfter = 10 * time.Second
	coldLines = "cold: {after: 10s}\n"

	crowdGroup = "g"
	// crowdCallers is how many calls are under way while all queues are walked.
	crowdCallers = 32
	// stuckAfter is how long a long step may go without progress.
	stuckAfter = 5 * time.Minute
)

// crowd is two full hosts and a witness with many queues in many tenants.
type crowd struct {
	*rig.Fleet
	queues                []*crowdQueue
	busy, waiting, unread []*crowdQueue // parts of queues
}

// crowdQueue is a queue with the account of its messages.
type crowdQueue struct {
	c    *client.Client
	name string

	mu       sync.Mutex
	received []int           // how often, by the number in a message's body
	late     []time.Duration // from the publish, or the due time, to the handler
}

// startCrowd gives up to 100 tenants their share of the queues, and creates no queue.
func startCrowd(t *testing.T, queues int) *crowd {
	f := &crowd{Fleet: rig.StartConfigured(t, 2, coldLines)}
	operator := f.Client(client.Options{})
	var clients []*client.Client
	for i := range min(queues, 100) {
		tenant := fmt.Sprint("tenant-", i)
		require.NoError(t, operator.PutTenant(t.Context(), &tierqv1.Tenant{Name: tenant}))
		clients = append(clients, f.Client(client.Options{Tenant: tenant}))
	}
	for i := range queues {
		f.queues = append(f.queues, &crowdQueue{c: clients[i%len(clients)], name: fmt.Sprintf("customer-%06d", i)})
	}
	waiting := min(busyQueues+*coldWaiting, queues)
	f.busy, f.waiting, f.unread = f.queues[:busyQueues], f.queues[busyQueues:waiting], f.queues[waiting:]
	return f
}

func (f *crowd) say(format string, args ...any) {
	f.T.Helper()
	account.Measured(f.T, "%d queues: %s", len(f.queues), fmt.Sprintf(format, args...))
}

// publish stores the queue's next message. Only one caller at a time publishes to a queue.
func (q *crowdQueue) publish(ctx context.Context, due time.Time) error {
	q.mu.Lock()
	body := binary.BigEndian.AppendUint64(nil, uint64(len(q.received)))
	q.received = append(q.received, 0)
	q.mu.Unlock()
	due = due.Truncate(time.Millisecond)
	from := due
	if due.IsZero() {
		from = time.Now()
	}
	body = binary.BigEndian.AppendUint64(body, uint64(from.UnixNano()))
	results, err := q.c.Publish(ctx, q.name, client.Message{Body: append(body, make([]byte, 240)...), Due: due})
	if err == nil && results[0].Err != nil {
		return results[0].Err
	}
	return err
}

func (q *crowdQueue) handle(d *client.Delivery) {
	q.mu.Lock()
	defer q.mu.Unlock()
	q.received[binary.BigEndian.Uint64(d.Body)]++
	q.late = append(q.late, time.Since(time.Unix(0, int64(binary.BigEndian.Uint64(d.Body[8:])))))
}

// open counts the messages that are not received yet.
func (q *crowdQueue) open() (n int) {
	q.mu.Lock()
	defer q.mu.Unlock()
	for _, times := range q.received {
		if times == 0 {
			n++
		}
	}
	return n
}

// each calls do for all queues, several at once, and returns how long that took.
func (f *crowd) each(queues []*crowdQueue, do func(context.Context, *crowdQueue) error) time.Duration {
	f.T.Helper()
	began := time.Now()
	var next, minutes atomic.Int64
	var callers sync.WaitGroup
	for range crowdCallers {
		callers.Go(func() {
			for i := next.Add(1) - 1; i < int64(len(queues)) && !f.T.Failed(); i = next.Add(1) - 1 {
				ctx, cancel := context.WithTimeout(f.T.Context(), 2*rig.ReadyWithin)
				if err := do(ctx, queues[i]); err != nil {
					f.T.Errorf("queue %s: %v", queues[i].name, err)
				}
				cancel()
				if now := int64(time.Since(began).Minutes()); minutes.Swap(now) < now {
					f.T.Logf("%d of %d queues after %d minutes; memory %v MiB", i, len(queues), now, f.memory("VmRSS"))
				}
			}
		})
	}
	callers.Wait()
	if f.T.Failed() {
		f.T.FailNow()
	}
	return time.Since(began).Round(time.Millisecond)
}

// consume gives each queue a consumer, and returns when those have handled what the queues hold.
func (f *crowd) consume(queues []*crowdQueue) (stop func()) {
	ctx, cancel := context.WithCancel(f.T.Context())
	var consumers sync.WaitGroup
	stop = func() { cancel(); consumers.Wait() }
	f.T.Cleanup(stop)
	for _, q := range queues {
		consumers.Go(func() {
			handler := func(_ context.Context, d *client.Delivery) error { q.handle(d); return nil }
			if err := q.c.Consume(ctx, q.name, crowdGroup, handler, client.ConsumeOptions{}); ctx.Err() == nil {
				f.T.Errorf("the consumer of %s has ended: %v", q.name, err)
			}
		})
	}
	f.awaitHandled(queues)
	return stop
}

func (f *crowd) awaitHandled(queues []*crowdQueue) {
	f.T.Helper()
	f.follow("messages are not handled", func() (open int, _ error) {
		for _, q := range queues {
			open += q.open()
		}
		return open, nil
	})
}

// running counts the queues' replicas that run.
func (f *crowd) running() (n int) {
	for _, h := range f.Hosts {
		if h.Running() {
			n += int(h.Series(`tierq_host_replicas{state="running"}`)) - 1 // The catalog always runs.
		}
	}
	return n
}

func (f *crowd) awaitCold() {
	f.T.Helper()
	f.follow("replicas run", func() (int, error) { return f.running(), nil })
}

// follow waits until a count is 0, for as long as the count keeps falling.
func (f *crowd) follow(what string, left func() (int, error)) {
	f.T.Helper()
	least, fell, said := -1, time.Now(), time.Now()
	for tick := time.Tick(time.Second); ; <-tick {
		n, err := left()
		if err == nil && n == 0 {
			return
		}
		if err == nil && (least < 0 || n < least) {
			least, fell = n, time.Now()
		}
		require.Less(f.T, time.Since(fell), stuckAfter, "%d %s: %v", n, what, err)
		if time.Since(said) > time.Minute {
			said = time.Now()
			f.T.Logf("%d %s; memory %v MiB", n, what, f.memory("VmRSS"))
		}
	}
}

// memory returns a field of the kernel's status of each host that runs, in MiB.
func (f *crowd) memory(field string) (mib []int) {
	for _, h := range f.Hosts {
		if raw, err := os.ReadFile(fmt.Sprintf("/proc/%d/status", h.PID())); err == nil {
			_, rest, _ := strings.Cut(string(raw), field+":")
			var kib int
			_, _ = fmt.Sscan(rest, &kib)
			mib = append(mib, kib>>10)
		}
	}
	return mib
}

func percentile(times []time.Duration, percent int) time.Duration {
	return slices.Sorted(slices.Values(times))[(len(times)-1)*percent/100].Round(100 * time.Microsecond)
}

func spread(times []time.Duration) string {
	return fmt.Sprintf("P50 %v, P99 %v, at most %v", percentile(times, 50), percentile(times, 99), percentile(times, 100))
}
