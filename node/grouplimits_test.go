package node

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/faultnet"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/internal/testtier"
	"github.com/tierq/tierq/node/api"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/home"
)

// limitFleet has the queue "calls" with the group "g".
type limitFleet struct {
	*partitionFleet
	hosts      *faultFleet
	partitions uint32
}

var (
	minutely   = client.Rate{Count: 1, Period: time.Minute}
	coldLayout = layoutOf{full: 2, witnesses: 1, config: coolsAtOnce}
)

func eachSecond(n uint32) client.Rate { return client.Rate{Count: n, Period: time.Second} }

func limitCase(t *testing.T, name string, l layoutOf, partitions uint32, rate client.Rate, test func(*limitFleet)) {
	fleettest.Case(t, name, func(t *testing.T) {
		hosts := openFaultFleet(t, l, 5*time.Minute)
		f := &limitFleet{&partitionFleet{T: t, d: hosts.dev(), ctx: hosts.ctx}, hosts, partitions}
		f.c = f.client(client.Options{})
		f.create(rate)
		test(f)
	})
}

func (f *limitFleet) create(rate client.Rate) {
	require.NoError(f, f.c.EnsureQueue(f.ctx, "calls", client.QueueSpec{Partitions: f.partitions}))
	f.ensure("calls", client.GroupSpec{Rate: rate, Lease: time.Hour})
}

// fill publishes n messages to each of some partitions, or of all.
func (f *limitFleet) fill(n int, only ...uint32) {
	c := f.client(client.Options{})
	for p, i := uint32(0), 0; p < f.partitions; i++ {
		key := fmt.Append(nil, i)
		if tierqv1.PartitionOfKey(key, f.partitions) != p {
			continue
		}
		if len(only) == 0 || slices.Contains(only, p) {
			_, err := c.Publish(f.ctx, "calls", slices.Repeat([]client.Message{{Key: key}}, n)...)
			require.NoError(f, err)
		}
		p++
	}
}

// atOnce makes one forwarded receive without a wait, and acks.
func (f *limitFleet) atOnce() int {
	res, err := f.groupsAt(1).Receive(f.ctx, connect.NewRequest(&tierqv1.ReceiveRequest{
		Queue: "calls", Group: "g", Forward: true, WaitMs: new(uint32), MaxMessages: 100}))
	require.NoError(f, err)
	for _, m := range res.Msg.Messages {
		_, err := f.c.Ack(f.ctx, "calls", "g", m.Receipt)
		require.NoError(f, err)
	}
	return len(res.Msg.Messages)
}

// deliveryLog is when a consumer got messages, and from where.
type deliveryLog struct {
	at         []time.Time
	partitions map[uint32]int
}

// consume runs a consumer for a time, and calls each of meanwhile beside it.
func (f *limitFleet) consume(d time.Duration, meanwhile ...func()) deliveryLog {
	ctx, cancel := context.WithTimeout(f.ctx, d)
	defer cancel()
	var mu sync.Mutex
	log, done := deliveryLog{partitions: map[uint32]int{}}, make(chan error, 1)
	go func() {
		done <- f.c.Consume(ctx, "calls", "g", func(_ context.Context, d *client.Delivery) error {
			mu.Lock()
			defer mu.Unlock()
			log.at = append(log.at, time.Now())
			log.partitions[d.Partition]++
			return nil
		}, client.ConsumeOptions{Concurrency: 32, MaxInFlight: 1000})
	}()
	for _, do := range meanwhile {
		do()
	}
	require.NoError(f, <-done)
	return log
}

// most counts the deliveries of the fullest window.
func (l deliveryLog) most(window time.Duration) (n int) {
	first := 0
	for i, at := range l.at {
		for at.Sub(l.at[first]) >= window {
			first++
		}
		n = max(n, i-first+1)
	}
	return n
}

func (l deliveryLog) longestPause() (d time.Duration) {
	for i := 1; i < len(l.at); i++ {
		d = max(d, l.at[i].Sub(l.at[i-1]))
	}
	return d
}

func (f *limitFleet) group() *tierqv1.Group { return f.onlyGroup("calls", int(f.partitions)) }

func (f *limitFleet) homeOf(p uint32) uint64 { return f.group().Partitions[p].HomeHost }

func (f *limitFleet) move(p uint32) {
	_, err := f.c.MoveGroup(f.ctx, "calls", "g", 3-f.homeOf(p), p)
	require.NoError(f, err)
}

func (f *limitFleet) isolate(host uint64, r faultnet.Rule) {
	f.hosts.deaf(host, r)
	f.hosts.mute(host, r)
}

func (f *limitFleet) grow(partitions uint32) {
	require.NoError(f, f.c.EnsureQueue(f.ctx, "calls", client.QueueSpec{Partitions: partitions}))
	f.grown("calls", int(partitions))
	f.partitions = partitions
}

func (f *limitFleet) takeFrom(p uint32) (receipt string) {
	ds, err := f.c.Receive(f.ctx, "calls", "g", client.ReceiveOptions{Partition: &p})
	require.NoError(f, err)
	require.Len(f, ds, 1)
	return ds[0].Receipt
}

func (f *limitFleet) hold(receipt string, d time.Duration) (warning string) {
	res, err := f.c.ReleaseWith(f.ctx, "calls", "g", client.ReleaseOptions{Delay: d, Hold: client.ScopeGroup}, receipt)
	require.NoError(f, err)
	return res[0].Warning
}

// homeFaults take a group's home in partition 0 away. To the other hosts, a silent host is like a frozen one.
var homeFaults = map[string]func(*limitFleet){
	"moved":   func(f *limitFleet) { f.move(0) },
	"killed":  func(f *limitFleet) { f.hosts.stop(f.hosts.indexOf(f.homeOf(0))) },
	"silent":  func(f *limitFleet) { f.isolate(f.homeOf(0), faultnet.Rule{Cut: true}) },
	"cut off": func(f *limitFleet) { f.isolate(f.homeOf(0), faultnet.Rule{Refuse: true}) },
}

func TestGroupLimitsCoverAllPartitions(t *testing.T) {
	limitCase(t, "rate", withWitness, 4, minutely, func(f *limitFleet) {
		f.fill(3, 3)
		require.Equal(f, 1, f.atOnce())
		f.fill(3)
		require.EqualValues(f, 14, f.group().Account.GetThrottled(), "also where no receive has found a message")
		x, err := f.c.ExplainGroup(f.ctx, &tierqv1.ExplainGroupRequest{Queue: "calls", Group: "g"})
		require.NoError(f, err)
		for p := range f.partitions {
			require.Contains(f, x.Partitions[p].Text, "the group has used up its rate of 1/1m: ")
		}
		require.Zero(f, f.atOnce())

		other := &limitFleet{&partitionFleet{T: f.T, d: f.d, ctx: f.T.Context()}, f.hosts, 4}
		other.c = other.client(client.Options{})
		other.create(minutely)
		other.fill(3)
		require.Len(f, other.consume(time.Second).at, 1, "another tenant has its own bucket")

		require.NoError(f, f.c.DeleteGroup(f.ctx, "calls", "g"))
		f.create(client.Rate{Count: 1, Period: time.Minute, Burst: 9})
		f.fill(3)
		require.Equal(f, 9, f.atOnce(), "a new group has its burst")
	})
	limitCase(t, "hold", withWitness, 4, client.Rate{}, func(f *limitFleet) {
		f.fill(5)
		require.Empty(f, f.hold(f.takeFrom(2), 3*time.Second))
		require.Zero(f, f.atOnce())
		require.EqualValues(f, 19, f.group().Account.GetThrottled())
		require.Empty(f, f.consume(2*time.Second).at)
		require.Len(f, f.consume(2*time.Second).at, 20)
	})
}

func TestGroupRateIsReached(t *testing.T) {
	testtier.Integration(t, "minutes of deliveries")
	for name, only := range map[string][]uint32{"skewed": {5}, "even": {0, 1, 2, 3, 4, 5, 6, 7}} {
		limitCase(t, name, withWitness, 8, eachSecond(100), func(f *limitFleet) {
			f.fill(2400/len(only), only...)
			f.hosts.everywhere(faultnet.Rule{Delay: time.Millisecond})
			log := f.consume(10 * time.Second)
			require.InDelta(f, 990, len(log.at), 20)
			require.LessOrEqual(f, log.most(time.Second), 111)
			for _, p := range only {
				require.InDelta(f, 1000/len(only), log.partitions[p], 30, "partition %d", p)
			}
		})
	}
	limitCase(t, "high", withWitness, 8, eachSecond(50_000), func(f *limitFleet) {
		f.fill(4000)
		f.hosts.everywhere(faultnet.Rule{Delay: 250 * time.Microsecond})
		log := f.consume(time.Second)
		require.Len(f, log.at, 32_000)
		require.InDelta(f, 550, log.at[31_999].Sub(log.at[0]).Milliseconds(), 20, "the burst, and 27,000 at the rate")
	})
	limitCase(t, "slow, on five distant hosts", layoutOf{full: 5}, 8, eachSecond(1), func(f *limitFleet) {
		f.fill(10)
		f.hosts.everywhere(faultnet.Rule{Delay: 15 * time.Millisecond})
		log := f.consume(9 * time.Second)
		require.Len(f, log.at, 9)
		require.Len(f, log.partitions, 8)
	})
	limitCase(t, "polls", withWitness, 4, eachSecond(20), func(f *limitFleet) {
		f.fill(100)
		c, got, sum := f.client(client.Options{Forward: true}), map[uint32]int{}, 0
		f.hosts.everywhere(faultnet.Rule{Delay: time.Millisecond})
		for end := time.Now().Add(5 * time.Second); time.Now().Before(end); sum++ {
			ds, err := c.Receive(f.ctx, "calls", "g", client.ReceiveOptions{})
			require.NoError(f, err)
			got[ds[0].Partition]++
		}
		require.InDelta(f, 99, sum, 3)
		for p := range f.partitions {
			require.InDelta(f, 25, got[p], 5)
		}
	})
	limitCase(t, "reconfigured and grown", withWitness, 1, hourly, func(f *limitFleet) {
		f.fill(100)
		require.Equal(f, 1, f.atOnce())
		f.grow(3)
		f.fill(100)
		require.Zero(f, f.atOnce())
		f.ensure("calls", client.GroupSpec{Rate: eachSecond(20)})
		require.InDelta(f, 59, len(f.consume(3*time.Second).at), 3)
		f.ensure("calls", client.GroupSpec{Rate: hourly})
		require.LessOrEqual(f, len(f.consume(3*time.Second).at), 1)
		unlimited := &tierqv1.GroupConfig{Limits: &tierqv1.Limits{}}
		_, err := f.c.ConfigureGroup(f.ctx, "calls", "g", unlimited, f.group().ConfigVersion)
		require.NoError(f, err)
		require.Equal(f, 100, f.atOnce())
	})
}

func TestGroupLimitsOutliveTheirHome(t *testing.T) {
	testtier.Integration(t, "many failovers")
	for name, fault := range homeFaults {
		limitCase(t, "short rate, "+name, withWitness, 4, eachSecond(20), func(f *limitFleet) {
			f.fill(200, 1, 2)
			log := f.consume(12*time.Second, func() {
				fleettest.Await(f, func() bool { return f.group().Acked > 10 })
				fault(f)
			})
			require.Less(f, log.longestPause(), 4*time.Second)
			require.LessOrEqual(f, log.most(time.Second), 23, "rate, burst, and the new home's token")
			require.Greater(f, len(log.at), 140)
		})
		limitCase(t, "long rate, "+name, withWitness, 4, hourly, func(f *limitFleet) {
			f.fill(3)
			f.takeFrom(1) // Nothing is settled.
			fault(f)
			require.Empty(f, f.consume(8*time.Second).at)
		})
		limitCase(t, "hold, "+name, withWitness, 4, client.Rate{}, func(f *limitFleet) {
			f.fill(3)
			receipt, at := f.takeFrom(1), f.d.Nodes[f.homeOf(1)-1]
			fault(f)
			fleettest.Await(f, func() bool { // Partition 1 may have lost its leader.
				res, err := at.Settle(f.ctx, api.Settle{Kind: api.SettleRelease, Queue: "calls", Group: "g",
					Partition: new(uint32(1)), Receipts: []string{receipt}, Hold: api.HoldGroup,
					Delay: new(20 * time.Second)})
				return err == nil && res[0].Err == nil && res[0].Warning == ""
			})
			require.Empty(f, f.consume(8*time.Second, f.hosts.net.Heal).at)
			require.Len(f, f.consume(15*time.Second).at, 12)
		})
	}
	slow := client.Rate{Count: 1, Period: 30 * time.Second, Burst: 5}
	limitCase(t, "a move gives no new burst", withWitness, 2, slow, func(f *limitFleet) {
		f.fill(20, 1)
		require.Equal(f, 5, f.atOnce())
		f.move(0)
		require.Empty(f, f.consume(6*time.Second).at)
	})
	limitCase(t, "cold rate", coldLayout, 4, minutely, func(f *limitFleet) {
		f.fill(3, 3)
		for range 2 {
			f.hosts.cools()
			require.Equal(f, 1, f.atOnce())
			next := time.Now().Add(time.Minute + time.Second)
			f.hosts.cools()
			f.hosts.withoutWake(func() {
				a := f.group().Account
				require.Equal(f, a.Ready, a.Throttled)
			})
			require.Zero(f, f.atOnce())
			f.hosts.eventually("the next token", func() bool { return time.Now().After(next) })
		}
	})
	limitCase(t, "cold and added partitions", coldLayout, 3, client.Rate{}, func(f *limitFleet) {
		f.fill(3)
		f.hosts.cools()
		require.Empty(f, f.hold(f.takeFrom(1), home.MaxHold))
		f.hosts.cools()
		f.grow(5)
		f.fill(3, 4)
		ds, err := f.c.Receive(f.ctx, "calls", "g", client.ReceiveOptions{Partition: new(uint32(4))})
		require.NoError(f, err)
		require.Empty(f, ds)
		require.Empty(f, f.consume(3*time.Second).at)
		require.NoError(f, f.c.DeleteGroup(f.ctx, "calls", "g"))
		f.create(client.Rate{})
		f.fill(1)
		require.Len(f, f.consume(3*time.Second).partitions, 5, "the hold has gone with its group")
	})
}

// Of five hosts, two are away, and with them the quorum of partition 0.
func TestGroupLimitsWithoutAQuorum(t *testing.T) {
	testtier.Integration(t, "five hosts")
	// split returns a partition whose home and quorum stay, and the function that cuts the two hosts off.
	split := func(f *limitFleet) (stays uint32, at *Node, cut func()) {
		m := f.d.Nodes[0].member
		q, _ := m.View().Queue(testTenant, "calls")
		first := m.Placement(q.Shards[0]).Replicas
		away := []uint64{first[0].HostID, first[1].HostID}
		for p := range f.partitions {
			other := m.Placement(q.Shards[p])
			_, one := other.OnHost(away[0])
			_, two := other.OnHost(away[1])
			if !(one && two) && !slices.Contains(away, f.homeOf(p)) {
				stays = p
			}
		}
		require.NotZero(f, stays)
		at = f.d.Nodes[f.homeOf(stays)-1]
		return stays, at, func() {
			for _, host := range away {
				f.isolate(host, faultnet.Rule{Refuse: true})
			}
			fleettest.Await(f, func() bool {
				ctx, cancel := context.WithTimeout(f.ctx, time.Second)
				defer cancel()
				return !at.member.Alive(away[0]) && at.member.Local(q.Shards[stays]).Barrier(ctx) == nil
			})
		}
	}
	limitCase(t, "rate", layoutOf{full: 5}, 5, eachSecond(20), func(f *limitFleet) {
		f.fill(5)
		p, at, cut := split(f)
		cut()
		_, _, err := at.Receive(f.ctx, api.Receive{Queue: "calls", Group: "g", Partition: &p, Wait: 5 * time.Second})
		require.ErrorContains(f, err, "partition 0 counts the rate")
		x, err := at.Explain(f.ctx, api.Explain{Queue: "calls", Group: "g", Partition: &p})
		require.NoError(f, err)
		require.Contains(f, x.Text, "does not answer")
		require.Len(f, f.consume(10*time.Second, f.hosts.net.Heal).at, 25)
	})
	limitCase(t, "hold", layoutOf{full: 5}, 5, client.Rate{}, func(f *limitFleet) {
		f.fill(5)
		p, at, cut := split(f)
		receipt := f.takeFrom(p)
		cut()
		res, err := at.Settle(f.ctx, api.Settle{Kind: api.SettleRelease, Queue: "calls", Group: "g", Partition: &p,
			Receipts: []string{receipt}, Hold: api.HoldGroup, Delay: new(time.Hour)})
		require.NoError(f, err)
		require.Contains(f, res[0].Warning, "the hold has not reached partition 0")
		require.Empty(f, f.consume(10*time.Second, f.hosts.net.Heal).at)
		require.EqualValues(f, 24, f.group().Account.GetThrottled())
	})
}

// Of five hosts, two have no replica of a partition, and pass a call on to a host that need not be the home.
func TestEveryHostAsksTheHome(t *testing.T) {
	testtier.Integration(t, "five hosts")
	for _, partitions := range []uint32{1, 3} {
		limitCase(t, fmt.Sprint(partitions), layoutOf{full: 5}, partitions, client.Rate{}, func(f *limitFleet) {
			f.fill(3, 0)
			f.hold(f.takeFrom(0), time.Hour)
			m := f.d.Nodes[0].member
			q, _ := m.View().Queue(testTenant, "calls")
			for _, replica := range m.Placement(q.Shards[0]).Replicas {
				_, err := f.c.MoveGroup(f.ctx, "calls", "g", replica.HostID, 0)
				require.NoError(f, err)
				poll := client.ReceiveOptions{Partition: new(uint32), Wait: time.Second}
				_, err = f.c.Receive(f.ctx, "calls", "g", poll)
				require.NoError(f, err)
				for i := range f.d.Nodes {
					for call, g := range f.groupByCall(i + 1) {
						require.EqualValues(f, 2, g.Account.GetThrottled(), "%s at host %d: %v", call, i+1, g)
						require.False(f, g.HomeUnheard)
					}
				}
			}
		})
	}
}

// groupByCall asks one host for the group, with each call that reports its account.
func (f *limitFleet) groupByCall(host int) map[string]*tierqv1.Group {
	queues := tierqv1connect.NewQueueServiceClient(tenantHTTP(http.DefaultTransport),
		"http://"+f.d.Nodes[host-1].APIAddr().String())
	groups := map[string]*tierqv1.Group{}
	for scope, p := range map[string]*uint32{"queue": nil, "partition": new(uint32)} {
		list, err := f.groupsAt(host).ListGroups(f.ctx,
			connect.NewRequest(&tierqv1.ListGroupsRequest{Queue: "calls", Partition: p}))
		require.NoError(f, err)
		described, err := queues.DescribeQueue(f.ctx,
			connect.NewRequest(&tierqv1.DescribeQueueRequest{Name: "calls", Partition: p}))
		require.NoError(f, err)
		groups["list of the "+scope] = list.Msg.Groups[0]
		groups["description of the "+scope] = described.Msg.Queue.Groups[0]
	}
	return groups
}

// A FIFO queue of this fleet has three partitions.
func testSQSGroupRate(s sqsClient) {
	queue := s.create("paced.fifo", members{"FifoQueue": "true", "ContentBasedDeduplication": "true"})
	s.editGroup("paced.fifo", func(g *tierqv1.GroupConfig) {
		g.Limits = &tierqv1.Limits{Rate: &tierqv1.Rate{Count: 1, PeriodMs: 3_600_000}}
	})
	for i := range 9 {
		s.send(queue, fmt.Sprint(i), "MessageGroupId", fmt.Sprint(i))
	}
	require.Len(s, s.poll(queue, "MaxNumberOfMessages", 10), 1)
	require.Empty(s, s.other().poll(queue, "WaitTimeSeconds", 1))
}
