package home

import (
	"fmt"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

func atRate(count uint32, period time.Duration, burst uint32) queue.GroupConfig {
	rate := queue.Rate{Count: count, PeriodMs: uint64(period.Milliseconds()), Burst: burst}
	return queue.GroupConfig{LeaseMs: queue.MaxLeaseMs, Limits: queue.Limits{Rate: rate}}
}

func releaseWith(t *testing.T, k *Keeper, o ReleaseOptions, ds ...Delivery) ItemResult {
	t.Helper()
	items, err := k.ReleaseWith(within(time.Minute), "g", receipts(ds...), o)
	require.NoError(t, err)
	require.Equal(t, code.OK, items[0].Code)
	return items[0]
}

func TestEachPartitionGetsItsShareOfTheRate(t *testing.T) {
	for _, partitions := range []uint32{1, 4} {
		bubble(t, 1, queue.QueueOptions{Partitions: partitions}, func(t *testing.T, r *fakeRaft, k *Keeper) {
			r.create("g", r.replicas[0], atRate(100, time.Second, 0))
			r.send(2000)
			got := 0
			for end := r.boot() + 10*time.Second; r.boot() < end; {
				got += len(get(t, k, ReceiveRequest{Max: 100, Wait: time.Second}))
			}
			require.EqualValues(t, (1010+partitions-1)/partitions, got, "a new group has its burst")
			pass(time.Minute)
			require.Len(t, get(t, k, ReceiveRequest{Max: 100}), int(10/partitions), "the burst")
		})
	}
}

func TestAThrottledReceiveWaitsAndAsksForNothing(t *testing.T) {
	for _, c := range []queue.GroupConfig{atRate(1, time.Hour, 0), perKey(1, time.Hour)} {
		bubble(t, 1, queue.QueueOptions{}, func(t *testing.T, r *fakeRaft, k *Keeper) {
			p := r.replicas[0]
			r.create("g", p, c)
			r.sendKeys("aaa")
			began := r.boot()
			ack(t, k, receipts(get(t, k, ReceiveRequest{Max: 10})...)...)
			require.Empty(t, get(t, k, ReceiveRequest{}))
			require.True(t, k.Pacing())
			reads, commands := p.reads.Load(), len(p.commands())
			for range 170 {
				require.Empty(t, get(t, k, ReceiveRequest{Wait: MaxWait}))
			}
			require.Equal(t, reads, p.reads.Load(), "the shard was kept awake")
			require.Len(t, p.commands(), commands)
			pass(began + time.Hour - r.boot() - time.Second)
			ds := get(t, k, ReceiveRequest{Max: 10, Wait: MaxWait})
			require.Equal(t, []int{2}, bodies(ds))
			require.EqualValues(t, 1, ds[0].Attempt)
			require.Equal(t, time.Hour, r.boot()-began)
			pass(time.Hour)
			require.False(t, k.Pacing())
		})
	}
}

func TestOnlyAHandOutThatWasSentSpendsAToken(t *testing.T) {
	bubble(t, 1, queue.QueueOptions{}, func(t *testing.T, r *fakeRaft, _ *Keeper) {
		r.create("g", r.replicas[0], atRate(1, time.Hour, 5))
		r.send(3)
		k := r.replicas[0].restart()
		ds := get(t, k, ReceiveRequest{Max: 10, Wait: MaxWait})
		require.Len(t, ds, 1, "a new home has one token")
		releaseWith(t, k, ReleaseOptions{Unsent: true}, ds...)
		require.Len(t, get(t, k, ReceiveRequest{Max: 10}), 1)
		claimed, err := k.ClaimIdle(within(time.Second), "g", ClaimRequest{})
		require.NoError(t, err)
		releaseWith(t, k, ReleaseOptions{Unsent: true}, claimed.Deliveries...)
		require.Empty(t, get(t, k, ReceiveRequest{}), "a claim has spent no token")

		r.configure(atRate(1, time.Second, 0))
		pass(time.Second)
		releaseWith(t, k, ReleaseOptions{}, get(t, k, ReceiveRequest{})...)
		require.Empty(t, get(t, k, ReceiveRequest{}), "a release keeps the token spent")
	})
}

func TestADelayedReleaseCountsNoAttemptAndOutlivesItsHome(t *testing.T) {
	bubble(t, 1, queue.QueueOptions{}, func(t *testing.T, r *fakeRaft, k *Keeper) {
		r.create("g", r.replicas[0], queue.GroupConfig{MaxAttempts: 1})
		r.send(1)
		due := r.stamp() + 10_000
		require.Equal(t, due,
			releaseWith(t, k, ReleaseOptions{Delay: 10 * time.Second}, get(t, k, ReceiveRequest{})...).NotBefore)
		require.Empty(t, get(t, k, ReceiveRequest{Wait: time.Second}))
		ds := get(t, r.replicas[0].restart(), ReceiveRequest{Wait: MaxWait})
		require.Equal(t, due, r.stamp())
		require.EqualValues(t, 1, ds[0].Attempt)
	})
}

func TestHolds(t *testing.T) {
	for name, c := range map[string]struct {
		options queue.QueueOptions
		config  queue.GroupConfig
		hold    Hold
		limit   Limit
		goOn    string
	}{
		"key of a fair group": {queue.QueueOptions{}, fair, HoldKey, LimitKeyHold, "b-"},
		"key in order":        {inKeys, inBatches, HoldKey, LimitKeyHold, "b-"},
		"group":               {queue.QueueOptions{}, queue.GroupConfig{}, HoldGroup, LimitGroupHold, ""},
	} {
		t.Run(name, func(t *testing.T) {
			bubble(t, 1, c.options, func(t *testing.T, r *fakeRaft, k *Keeper) {
				r.create("g", r.replicas[0], c.config)
				r.sendKeys("aaab-")
				ds, began := get(t, k, ReceiveRequest{Max: 2}), r.boot()
				releaseWith(t, k, ReleaseOptions{Delay: 10 * time.Second, Hold: c.hold}, ds[1])
				releaseWith(t, k, ReleaseOptions{Delay: time.Second, Hold: c.hold}, ds[0])
				require.Equal(t, c.goOn, drainKeys(t, k, 10))
				throttle, err := k.Throttle("g", []byte("a"))
				require.NoError(t, err)
				require.Equal(t, Throttle{Limit: c.limit, For: began + 10*time.Second - r.boot()}, throttle)
				require.Equal(t, "aaa", keysOf(get(t, k, ReceiveRequest{Max: 3, Wait: MaxWait})))
				require.Equal(t, 10*time.Second, r.boot()-began, "the shorter hold has ended the longer one")
			})
		})
	}
}

func TestAReleaseOutOfBoundsChangesNothing(t *testing.T) {
	bubble(t, 1, queue.QueueOptions{}, func(t *testing.T, r *fakeRaft, k *Keeper) {
		r.create("g", r.replicas[0], queue.GroupConfig{})
		r.send(1)
		held := receipts(get(t, k, ReceiveRequest{})...)
		for text, o := range map[string]ReleaseOptions{
			"make the group fair":  {Delay: time.Second, Hold: HoldKey},
			"delay_ms: 0: a hold":  {Hold: HoldGroup},
			"to 43200000 (12 h)":   {Delay: MaxHold + time.Millisecond, Hold: HoldGroup},
			"allowed in this queu": {Delay: 400 * 24 * time.Hour},
			"hold: 3 is unknown":   {Delay: time.Second, Hold: 3},
		} {
			_, err := k.ReleaseWith(within(time.Second), "g", held, o)
			require.Equal(t, code.InvalidArgument, refusal(t, err))
			require.ErrorContains(t, err, text)
		}
		require.Equal(t, 1, k.Stats()[0].Leased)
	})
}

func TestBucketsAreBoundedAndForgotten(t *testing.T) {
	limits, evicted := newLimiter(perKey(1, time.Hour).Limits, 1, 0), 0
	limits.onEvict = func() { evicted++ }
	key := func(i int) flowKey { return flowKeyOf(fmt.Append(nil, i)) }
	for i := range maxBuckets + 2 {
		limits.spend(key(i), time.Duration(i))
	}
	require.Equal(t, 2, evicted)
	require.Equal(t, 1, limits.keyRoom(key(1), 0, time.Minute), "the fullest goes")
	require.Zero(t, limits.keyRoom(key(2), 0, time.Minute))
	limits.trim(2 * time.Hour)
	require.Zero(t, len(limits.keys)+cap(limits.byEnd.items))
}

func TestTheExtremesOfARate(t *testing.T) {
	slowest := paceOf(queue.Rate{Count: 1, PeriodMs: queue.MaxRatePeriodMs, Burst: queue.MaxRateCount},
		queue.MaxPartitions)
	require.Positive(t, slowest.room(0, time.Hour))
	fastest := paceOf(queue.Rate{Count: queue.MaxRateCount, PeriodMs: 1}, 1)
	require.Equal(t, 100*queue.MaxRateCount, fastest.room(0, time.Hour))
}
