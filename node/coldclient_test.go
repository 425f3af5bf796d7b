package node

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/network"
	"github.com/tierq/tierq/internal/testtier"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

// TestColdForClients holds the features above a single partition's calls to cold queues.
func TestColdForClients(t *testing.T) {
	testtier.Integration(t, "a second or more of CPU")
	run := coldCases(t)
	run("streams", withWitness, coldStreamsWait)
	run("HTTP", withWitness, coldLongPolls)
	run("dead letters", withWitness, coldDeadLetters)
	run("parked letters", withWitness, coldParksLetters)
	run("growth", threeFull, coldGrows)
	run("memory", withWitness, coldRemembers)
	run("quota", withWitness, coldCountsForQuotas)
	run("rolling restart", threeFull, coldOverARollingRestart)
}

// coldClient is a user of a cold fleet. Its queues have a group g.
type coldClient struct {
	*faultFleet
	c *client.Client
}

func (f *faultFleet) user(tenant string) coldClient {
	o := client.Options{Addrs: f.apiAddrs(), Tenant: tenant}
	c, err := client.New(o)
	require.NoError(f, err)
	f.Cleanup(func() { _ = c.Close(context.Background()) })
	return coldClient{f, c}
}

func (u coldClient) ensure(name string, q client.QueueSpec, g client.GroupSpec) {
	u.Helper()
	require.NoError(u, u.c.EnsureQueue(u.ctx, name, q))
	require.NoError(u, u.c.EnsureGroup(u.ctx, name, "g", g))
}

func (u coldClient) publish(name, key, body string) {
	u.Helper()
	_, err := u.c.Publish(u.ctx, name, client.Message{Key: []byte(key), Body: []byte(body)})
	require.NoError(u, err)
}

// consume rejects the bodies that begin with "bad". next returns the next of the other bodies that is no repeat.
func (u coldClient) consume(name string) (next func() string) {
	ctx, cancel := context.WithCancel(u.ctx)
	bodies, ended := make(chan string, 100), make(chan error, 1)
	go func() {
		ended <- u.c.Consume(ctx, name, "g", func(_ context.Context, d *client.Delivery) error {
			if strings.HasPrefix(string(d.Body), "bad") {
				return &client.Reject{Reason: "bad"}
			}
			bodies <- string(d.Body)
			return nil
		}, client.ConsumeOptions{})
	}()
	u.Cleanup(func() { cancel(); <-ended })
	seen := map[string]bool{}
	return func() (body string) {
		u.Helper()
		u.eventually("a delivery of "+name, func() bool {
			if len(bodies) == 0 {
				return false
			}
			body = <-bodies
			repeat := seen[body]
			seen[body] = true
			return !repeat
		})
		return body
	}
}

// waitCold returns once receives wait at so many partitions, and all partitions are cold.
func (f *faultFleet) waitCold(partitions int) {
	f.Helper()
	f.eventually("receives wait at cold partitions", func() bool {
		var shards []uint64
		for _, n := range f.full() {
			shards = append(shards, n.member.Waiting()...)
		}
		slices.Sort(shards)
		return len(slices.Compact(shards)) == partitions
	})
	f.cools()
}

func coldStreamsWait(f *faultFleet) {
	u := f.user(testTenant)
	u.ensure("keyed", client.QueueSpec{Partitions: 3, KeyOrder: true}, client.GroupSpec{})
	next := u.consume("keyed")
	for round := range 2 {
		f.waitCold(3)
		for i := range 3 {
			u.publish("keyed", fmt.Sprint("key", round), fmt.Sprint(round, i))
		}
		for i := range 3 {
			require.Equal(f, fmt.Sprint(round, i), next())
		}
	}

	next = u.consume("q")
	f.waitCold(4)
	other := 3 - f.describeAt(f.nodes[0], "q").Groups[0].HomeHost
	_, err := u.c.MoveGroup(f.ctx, "q", "g", other)
	require.NoError(f, err)
	f.waitCold(4)
	u.publish("q", "", "after the move")
	require.Equal(f, "after the move", next())
}

func coldLongPolls(f *faultFleet) {
	u := f.user(testTenant)
	transport := &http.Transport{DialContext: network.DialHTTP}
	defer transport.CloseIdleConnections()
	for i, n := range f.full() { // One of the hosts forwards.
		name := fmt.Sprint("polled", i)
		u.ensure(name, client.QueueSpec{}, client.GroupSpec{})
		_, err := u.c.MoveGroup(f.ctx, name, "g", 1)
		require.NoError(f, err)
		f.cools()
		answered := make(chan string, 1)
		go func() {
			url := fmt.Sprintf("http://%s/v1/queues/%s/receive?group=g&wait=20s", n.APIAddr(), name)
			var body []byte
			for f.ctx.Err() == nil && !strings.Contains(string(body), "receipt") {
				if res, err := tenantHTTP(transport).Post(url, "", nil); err == nil {
					body, _ = io.ReadAll(res.Body)
					_ = res.Body.Close()
				}
			}
			answered <- string(body)
		}()
		f.withoutWake(func() { f.waitCold(1) })
		u.publish(name, "", "polled")
		require.Contains(f, <-answered, "receipt")
		require.NoError(f, u.c.DeleteQueue(f.ctx, name))
	}
}

// coldDeadLetters sends letters to a queue that is unborn, and then cold.
func coldDeadLetters(f *faultFleet) {
	u := f.user(testTenant)
	require.NoError(f, u.c.EnsureQueue(f.ctx, "letters", client.QueueSpec{Partitions: 2}))
	u.ensure("work", client.QueueSpec{}, client.GroupSpec{DeadLetterQueue: "letters"})
	u.consume("work")
	stored := func(n uint64) {
		f.Helper()
		f.eventually("the letters are stored", func() bool {
			q, err := u.c.DescribeQueue(f.ctx, "letters")
			return err == nil && q.Messages == n
		})
	}
	for i := range uint64(2) {
		f.cools()
		u.publish("work", "", fmt.Sprint("bad", i))
		stored(i + 1)
	}
	f.cools()
	require.Zero(f, f.describeAt(f.nodes[0], "work").Groups[0].Counters.Dead)
}

// coldParksLetters has a letter wait for room in a cold dead-letter queue.
func coldParksLetters(f *faultFleet) {
	u := f.user(testTenant)
	f.createQueue("letters", queue.QueueOptions{MaxMessages: 1})
	u.publish("letters", "", "fills the queue")
	u.ensure("work", client.QueueSpec{}, client.GroupSpec{DeadLetterQueue: "letters"})
	u.consume("work")
	f.cools()
	u.publish("work", "", "bad")
	f.eventually("the letter is parked", func() bool {
		return slices.ContainsFunc(f.full(), func(n *Node) bool {
			q, _ := n.member.View().Queue(testTenant, "work")
			return n.queueStats(q).Partitions[0].Groups[0].Parked != nil
		})
	})
	_, err := u.c.PurgeQueue(f.ctx, &tierqv1.PurgeQueueRequest{Queue: "letters", All: true})
	require.NoError(f, err)
	f.cools()
	require.EqualValues(f, 1, f.describeAt(f.nodes[0], "letters").Messages)
	require.Zero(f, f.describeAt(f.nodes[0], "work").Groups[0].Counters.Dead)
}

func coldGrows(f *faultFleet) {
	u := f.user(testTenant)
	require.NoError(f, u.c.EnsureQueue(f.ctx, "unborn", client.QueueSpec{}))
	u.publish("q", "", "before")
	f.cools()
	for _, name := range []string{"q", "unborn"} {
		_, err := u.c.GrowQueue(f.ctx, name, 3)
		require.NoError(f, err)
	}
	f.eventually("the queues have grown", func() bool {
		growths, err := u.c.Growths(f.ctx, "")
		return err == nil && len(growths) == 0
	})
	f.cools()
	for _, name := range []string{"q", "unborn"} {
		f.atSomeHost("a publish to a new partition", func(ctx context.Context, n *Node) error {
			_, err := n.Publish(ctx, api.Publish{Queue: name, Partition: new(uint32(2)), Publish: oncePublished("after")})
			return err
		})
	}
	next := u.consume("q")
	require.ElementsMatch(f, []string{"before", "after"}, []string{next(), next()})
}

// coldRemembers checks that a dedup id, a retry's delay and the one active consumer outlast a cold time.
func coldRemembers(f *faultFleet) {
	u := f.user(testTenant)
	u.ensure("single", client.QueueSpec{DedupWindow: time.Hour}, client.GroupSpec{SingleActiveConsumer: true})
	receive := func(consumer string, wait time.Duration) []*client.Delivery {
		got, _ := u.c.Receive(f.ctx, "single", "g", client.ReceiveOptions{Consumer: consumer, Max: 1, Wait: wait})
		return got
	}
	m := client.Message{Body: []byte("once"), DedupID: []byte("id")}
	for range 2 {
		stored, err := u.c.Publish(f.ctx, "single", m)
		require.NoError(f, err)
		require.EqualValues(f, 1, stored[0].Address)
		f.cools()
	}
	var got []*client.Delivery
	f.eventually("a delivery", func() bool { got = receive("a", time.Second); return len(got) > 0 })
	u.publish("single", "", "second")
	require.Empty(f, receive("b", client.NoWait), "a holds a message")
	due := time.Now().Truncate(time.Millisecond).Add(dueCold)
	_, err := u.c.Nack(f.ctx, "single", "g", dueCold, "later", got[0].Receipt)
	require.NoError(f, err)
	var came time.Time
	for _, body := range []string{"second", "once"} {
		f.eventually(body, func() bool { got = receive("a", 20*time.Second); return len(got) > 0 })
		came = time.Now()
		require.Equal(f, body, string(got[0].Body))
		_, err = u.c.Ack(f.ctx, "single", "g", got[0].Receipt)
		require.NoError(f, err)
		f.cools()
	}
	require.EqualValues(f, 2, got[0].Attempt)
	require.False(f, came.Before(due))
}

func coldCountsForQuotas(f *faultFleet) {
	f.atSomeHost("a tenant", func(ctx context.Context, n *Node) error {
		return n.PutTenant(api.WithTenant(ctx, ""), api.TenantInfo{Name: "small", MaxBytes: 64 << 10})
	})
	for _, n := range f.running() {
		f.eventually("the tenant is known", func() bool { _, ok := n.member.View().Tenant("small"); return ok })
	}
	u := f.user("small")
	u.ensure("filled", client.QueueSpec{}, client.GroupSpec{})
	u.ensure("other", client.QueueSpec{}, client.GroupSpec{})
	f.atSomeHost("a publish", func(ctx context.Context, n *Node) error { // The API's quota would refuse a repeat.
		large := oncePublished(strings.Repeat("x", 80<<10))
		_, err := n.Publish(api.WithTenant(ctx, "small"), api.Publish{Queue: "filled", Publish: large})
		return err
	})
	f.cools()
	for i := range f.nodes {
		f.stop(i)
	}
	for i := range f.nodes {
		f.start(i)
	}
	f.cools()
	for _, n := range f.full() {
		f.eventually("the cold queue's bytes count", func() bool {
			return code.Is(n.quotas.Admit(api.WithTenant(f.ctx, "small"), 1), code.QuotaExceeded)
		})
	}

	_, err := u.c.PurgeQueue(f.ctx, &tierqv1.PurgeQueueRequest{Queue: "filled", All: true})
	require.NoError(f, err)
	f.eventually("the quota has room again", func() bool {
		_, err := u.c.Publish(f.ctx, "other", client.Message{Body: []byte("more")})
		return err == nil
	})
}

func coldOverARollingRestart(f *faultFleet) {
	u := f.user(testTenant)
	next := u.consume("q")
	for i := range f.nodes {
		f.waitCold(1)
		require.NoError(f, f.nodes[i].Shutdown(f.ctx))
		f.stop(i)
		u.publish("q", "", fmt.Sprint("without host ", i+1))
		require.Equal(f, fmt.Sprint("without host ", i+1), next())
		f.start(i)
		f.eventually("the host has caught up", func() bool { return f.nodes[i].arrived() == nil })
	}
}

// oncePublished is a publish that may be repeated.
func oncePublished(body string) queue.Publish {
	return queue.Publish{
		Producer: queue.Producer{Kind: queue.ProducerClient, ID: 78}, Low: 1,
		Messages: []queue.Message{{Seq: 1, Body: []byte(body)}},
	}
}
