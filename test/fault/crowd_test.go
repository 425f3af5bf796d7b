//go:build linux && integration

package fault

import (
	"bytes"
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"strconv"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/account"
	"github.com/tierq/tierq/test/internal/rig"
)

// fetchesEarly lets the states of a crowd's large queues be fetched, and not streamed.
const fetchesEarly = "catch_up: {min_state_bytes: 256KiB, bytes_per_second: %s}\n"

// crowd is queues with key order in three tenants, under load. Each has a group that keeps every message as a
// backlog until the end, and the first queues also have a group that keeps up. Every third queue is large, every fourth
// strict, and every fifth has two partitions. Six hosts on two cores cannot keep a hundred queues busy, so
// the other queues get a burst of publishes when a test asks for one.
type crowd struct {
	t      *testing.T
	f      *rig.Fleet
	admin  *client.Client
	queues []*crowdQueue
	stop   func()

	mu   sync.Mutex
	slow []slowPublish
}

type crowdQueue struct {
	tenant, name  string
	strict        bool
	c             *client.Client
	live, backlog *account.Account
	stopConsumer  func()
	burst         chan struct{}

	sending sync.Mutex
	sent    uint64
}

type slowPublish struct {
	queue string
	began time.Time
	took  time.Duration
}

const (
	crowdKeys = 4
	crowdLive = 12
	// The pauses between the publishes of the first two queues, of the others with a consumer, and of the rest.
	crowdProbe, crowdSteady, crowdRare = 50 * time.Millisecond, 400 * time.Millisecond, time.Minute
	// A burst is so many publishes, at the pace of crowdProbe.
	crowdBurst = 20
)

// newCrowd makes n queues; layout may change the request for each.
func newCrowd(f *rig.Fleet, n int, layout func(i int, r *tierqv1.CreateQueueRequest)) *crowd {
	t := f.T
	w := &crowd{t: t, f: f, admin: f.Client(client.Options{})}
	tenants, clients := []string{"default", "shop", "bank"}, map[string]*client.Client{}
	for _, tenant := range tenants {
		if tenant != "default" {
			require.NoError(t, w.admin.PutTenant(t.Context(), &tierqv1.Tenant{Name: tenant}))
		}
		clients[tenant] = f.Client(client.Options{Tenant: tenant, PublishTimeout: 2 * rig.ReadyWithin})
	}
	noise := rand.NewChaCha8([32]byte{})
	for i := range n {
		q := &crowdQueue{
			tenant: tenants[(i+i/3)%3], name: fmt.Sprint("q", i), strict: i%4 == 0,
			live: account.New(), backlog: account.New(), burst: make(chan struct{}, 1),
		}
		q.c = clients[q.tenant]
		r := &tierqv1.CreateQueueRequest{Name: q.name,
			Options: &tierqv1.QueueOptions{Ordering: tierqv1.Ordering_ORDERING_KEY}}
		if q.strict {
			r.Options.Durability = tierqv1.Durability_DURABILITY_STRICT
		}
		if i%5 == 1 {
			r.Partitions = 2
		}
		layout(i, r)
		_, err := q.c.CreateQueue(t.Context(), r)
		require.NoError(t, err)
		groups := []string{"backlog", "live"}
		if i >= crowdLive {
			groups = groups[:1]
		}
		for _, group := range groups {
			f.CreateGroup(q.c, &tierqv1.CreateGroupRequest{Queue: q.name, Name: group,
				Config: &tierqv1.GroupConfig{LeaseMs: 5000}})
		}
		text := make([]byte, 256)
		if i%3 == 0 {
			text = make([]byte, 16<<10)
		}
		_, _ = noise.Read(text)
		w.publish(q, text, 64)
		if w.queues = append(w.queues, q); i < crowdLive {
			q.stopConsumer = w.consume(q, "live", q.live)
		}
	}
	w.load()
	return w
}

// publish sends the queue's next messages, and waits for the answers.
func (w *crowd) publish(q *crowdQueue, text []byte, n int) {
	q.sending.Lock()
	defer q.sending.Unlock()
	began, first := time.Now(), q.sent+1
	var futures []*client.Future
	for range n {
		q.sent++
		body := account.BodyOf(q.sent, text)
		q.live.Sending(q.sent, body)
		q.backlog.Sending(q.sent, body)
		m := client.Message{Key: fmt.Append(nil, q.sent%crowdKeys), Body: body}
		futures = append(futures, q.c.PublishAsync(context.Background(), q.name, m))
	}
	for i, future := range futures {
		p, _ := future.Wait(context.Background())
		if p.Err == nil && q.strict && p.DataCopies < 2 && !p.Duplicate {
			w.t.Errorf("the strict queue %s has answered with %d copies", q.name, p.DataCopies)
		}
		p.Address = 0 // Partitions share addresses.
		q.live.Answered(first+uint64(i), p)
		q.backlog.Answered(first+uint64(i), p)
	}
	if took := time.Since(began); took > 100*time.Millisecond {
		w.mu.Lock()
		defer w.mu.Unlock()
		w.slow = append(w.slow, slowPublish{q.name, began, took})
	}
}

// consume reads a group, and checks that no key ever skips a message.
func (w *crowd) consume(q *crowdQueue, group string, a *account.Account) (stop func()) {
	var mu sync.Mutex
	var last [crowdKeys]uint64
	in := *w.f
	in.Tenant = q.tenant
	return account.Consume(&in, a, q.name, group, 1, func(d *client.Delivery) (account.Ending, error) {
		number, _, _ := bytes.Cut(d.Body, []byte{'\t'})
		id, _ := strconv.ParseUint(string(number), 10, 64)
		mu.Lock()
		defer mu.Unlock()
		if before := &last[id%crowdKeys]; id > *before+crowdKeys {
			w.t.Errorf("group %s of %s got message %d of a key after %d", group, q.name, id, *before)
		} else {
			*before = max(*before, id)
		}
		return account.Acked, nil
	})
}

func (w *crowd) load() {
	ctx, cancel := context.WithCancel(context.Background())
	var publishers sync.WaitGroup
	for i, q := range w.queues {
		every := crowdRare
		if i < 2 {
			every = crowdProbe
		} else if i < crowdLive {
			every = crowdSteady
		}
		publishers.Go(func() {
			for wait, left := every*time.Duration(i)/time.Duration(len(w.queues)), 0; ; left-- {
				select {
				case <-ctx.Done():
					return
				case <-q.burst:
					left = crowdBurst
				case <-time.After(wait):
				}
				w.publish(q, []byte("load"), 1)
				if wait = every; left > 0 {
					wait = crowdProbe
				}
			}
		})
	}
	w.stop = sync.OnceFunc(func() { cancel(); publishers.Wait() })
	w.t.Cleanup(w.stop)
}

func (w *crowd) named(name string) *crowdQueue {
	return w.queues[slices.IndexFunc(w.queues, func(q *crowdQueue) bool { return q.name == name })]
}

// burstAt has the queues of some moves used while they move.
func (w *crowd) burstAt(moves []*tierqv1.ReplicaMove) {
	for _, m := range moves {
		if m.Queue != "" && m.Step != "planned" && m.Step != "blocked" {
			select {
			case w.named(m.Queue).burst <- struct{}{}:
			default:
			}
		}
	}
}

func (w *crowd) consumed() []*crowdQueue { return w.queues[:min(crowdLive, len(w.queues))] }

// goesOn waits until every queue has taken a further message, and every consumer has got one.
func (w *crowd) goesOn() {
	w.t.Helper()
	books := map[string]*account.Account{}
	for _, q := range w.consumed() {
		books[q.name] = q.live
	}
	account.AwaitAcksOfAll(w.t, books, 1)
	for _, q := range w.queues {
		w.publish(q, []byte("probe"), 1)
	}
}

// slowest returns the slowest publish that began in a span of time.
func (w *crowd) slowest(from, to time.Time) (worst slowPublish) {
	w.mu.Lock()
	defer w.mu.Unlock()
	for _, s := range w.slow {
		if s.took > worst.took && !s.began.Before(from) && s.began.Add(s.took).Before(to) {
			worst = s
		}
	}
	return worst
}

// partitions calls check for each partition, and returns its first error.
func (w *crowd) partitions(check func(q *tierqv1.Queue, p *tierqv1.Partition) error) error {
	for _, first := range w.queues[:3] { // one of each tenant
		ctx, cancel := context.WithTimeout(context.Background(), rig.CallTime)
		all, err := first.c.ListQueues(ctx, "")
		cancel()
		if err != nil {
			return err
		}
		for _, q := range all {
			for _, p := range q.Partitions {
				if err := check(q, p); err != nil {
					return fmt.Errorf("%s/%d: %w: %v", q.Name, p.Number, err, p.Replicas)
				}
			}
		}
	}
	return nil
}

// whole returns nil if each partition has its layout, and all its voters are on hosts that run.
func (w *crowd) whole() error {
	return w.partitions(func(q *tierqv1.Queue, p *tierqv1.Partition) error {
		roles := map[string]uint32{}
		for _, r := range p.Replicas {
			if roles[r.Role]++; !w.f.Host(r.Host).Running() {
				return fmt.Errorf("host %d does not run", r.Host)
			}
		}
		if roles["full"] != q.Replicas || roles["witness"] != q.Witnesses || roles["non-voting"] > 0 {
			return fmt.Errorf("not %d + %d", q.Replicas, q.Witnesses)
		}
		return nil
	})
}

// hosts is ListHosts within the time of a call.
func (w *crowd) hosts() (*tierqv1.ListHostsResponse, error) {
	ctx, cancel := context.WithTimeout(context.Background(), rig.CallTime)
	defer cancel()
	l, err := w.admin.ListHosts(ctx)
	w.burstAt(l.GetMoves())
	return l, err
}

// awaitRest waits until the partitions are whole, and nothing moves or is to move, in the catalog either.
func (w *crowd) awaitRest(what string) {
	w.t.Helper()
	rig.Eventually(w.t, 5*rig.ReadyWithin, what, rig.Sparingly(func() error {
		l, err := w.hosts()
		if err == nil && len(l.Moves) > 0 {
			err = fmt.Errorf("%d moves, such as %v", len(l.Moves), l.Moves[0])
		}
		if err != nil {
			return err
		}
		return w.whole()
	}))
}

// finish ends the load, compares the running replicas while they hold the backlogs, and then checks both groups' books.
func (w *crowd) finish() {
	t := w.t
	t.Helper()
	w.goesOn()
	w.stop()
	var sent, repeated int
	verify := func(q *crowdQueue, group string, a *account.Account) account.Totals {
		w.awaitFinished(q, group)
		q.stopConsumer()
		s := a.Totals()
		require.Empty(t, a.Problems, q.name)
		require.Zero(t, s.Lost+s.Refused+s.Unknown, "%s: %v", q.name, s)
		repeated += s.Duplicates
		return s
	}
	for _, q := range w.consumed() {
		verify(q, "live", q.live)
	}
	for _, q := range w.queues {
		w.awaitEqual(q)
	}
	for some := range slices.Chunk(w.queues, 20) {
		for _, q := range some {
			q.stopConsumer = w.consume(q, "backlog", q.backlog)
		}
		for _, q := range some {
			sent += verify(q, "backlog", q.backlog).Sent
		}
	}
	t.Logf("%d queues: all %d messages came in order; %d deliveries were repeated", len(w.queues), sent, repeated)
}

func (w *crowd) awaitFinished(q *crowdQueue, group string) {
	w.t.Helper()
	rig.Eventually(w.t, 2*rig.ReadyWithin, group+" of "+q.name+" has finished", rig.Sparingly(func() error {
		ctx, cancel := context.WithTimeout(context.Background(), rig.CallTime)
		defer cancel()
		have, err := q.c.DescribeQueue(ctx, q.name)
		for _, g := range have.GetGroups() {
			if g.Name == group && g.Unfinished > 0 {
				return fmt.Errorf("%d unfinished", g.Unfinished)
			}
		}
		return err
	}))
}

func (w *crowd) awaitEqual(q *crowdQueue) {
	w.t.Helper()
	rig.Eventually(w.t, rig.ReadyWithin, "the replicas of "+q.name+" are equal", rig.Sparingly(func() error {
		ctx, cancel := context.WithTimeout(context.Background(), rig.ReadyWithin)
		defer cancel()
		have, err := q.c.DescribeQueue(ctx, q.name)
		for _, p := range have.GetPartitions() {
			res, err := q.c.ShardDigest(ctx, q.name, p.Number)
			if err != nil {
				return err
			}
			require.Len(w.t, res.Replicas, int(have.Replicas))
			up := slices.DeleteFunc(res.Replicas, func(d *tierqv1.ReplicaDigest) bool {
				return !w.f.Host(d.Host).Running()
			})
			for _, d := range up {
				if d.Error != "" || d.AppliedIndex != up[0].AppliedIndex {
					return fmt.Errorf("%v", up)
				}
				require.Equal(w.t, up[0].Digest, d.Digest, q.name)
			}
		}
		return err
	}))
}
