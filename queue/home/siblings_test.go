package home

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/faketime"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/queuetest"
)

// partitioned is a queue of three partitions with the group "g". Each has one replica, and commits at once.
type partitioned struct {
	*testing.T
	homes         [3]*Keeper
	writes, calls atomic.Int64
	late          atomic.Int64 // how long an answer of another home takes
}

type siblingsOf struct {
	*partitioned
	own int
}

func (s siblingsOf) Count() int { return len(s.homes) }

func (s siblingsOf) travel(ctx context.Context) {
	s.calls.Add(1)
	select {
	case <-time.After(time.Duration(s.late.Load())):
	case <-ctx.Done():
	}
}

func (s siblingsOf) TakeTokens(ctx context.Context, group string, r TokenRequest) (TokenGrant, error) {
	defer s.travel(ctx)
	return s.homes[0].GrantTokens(ctx, group, r)
}

func (s siblingsOf) AskPermit(ctx context.Context, group string, r PermitRequest) (bool, error) {
	defer s.travel(ctx)
	return s.homes[0].GrantPermit(ctx, group, r)
}

func (s siblingsOf) SendHold(ctx context.Context, group string, to int) error {
	return s.homes[to].CopyHold(ctx, group, func() (time.Duration, error) {
		defer s.travel(ctx)
		limit, err := s.homes[s.own].GroupLimit(group)
		return limit.HeldFor, err
	})
}

// inPartitions runs a case with 100 messages in each partition.
func inPartitions(t *testing.T, name string, level uint32, c queue.GroupConfig, test func(*partitioned)) {
	t.Run(name, func(t *testing.T) {
		faketime.Test(t, func(t *testing.T) {
			q := &partitioned{T: t}
			c.LeaseMs, c.MaxInFlight = 3_600_000, 10_000
			c.EnsureDefaults()
			for p := range q.homes {
				q.open(p)
				o := queue.QueueOptions{Partitions: 3, Partition: uint32(p)}
				o.EnsureDefaults()
				q.do(p, &queue.Retention{Stamp: stampZero, Options: &o, FormatLevel: level, Binding: true})
				q.do(p, &queue.Group{
					Stamp: stampZero, Op: queue.GroupCreate, OperationID: 1, Name: "g", FirstHome: 1, Config: c})
				q.send(p, 100)
			}
			q.writes.Store(0)
			test(q)
		})
	})
}

func (q *partitioned) open(p int) {
	state, began := machineState{queuetest.New(q.T), q.T}, time.Now()
	var mu sync.Mutex
	k, err := NewKeeper(Options{
		Shard: uint64(p + 2), Self: 1, Reader: state, ReceiptKey: make([]byte, 16), Siblings: siblingsOf{q, p},
		ReadIndex: func(context.Context) error { return nil },
		Boot:      func() time.Duration { return time.Duration(p+1)*time.Hour + time.Since(began) },
		Stamp:     func() queue.Stamp { return stampAfter(stampZero, time.Since(began)) },
		Propose: func(_ context.Context, c queue.Command) (queue.Result, error) {
			mu.Lock()
			defer mu.Unlock()
			q.writes.Add(1)
			res, applied := state.apply(state.Meta().Applied+1, c)
			q.homes[p].Applied(applied)
			return res, nil
		},
	})
	require.NoError(q, err)
	q.homes[p] = k
	q.Cleanup(func() { require.NoError(q, k.Close(context.Background())) })
	synctest.Wait()
}

func (q *partitioned) do(p int, c queue.Command) {
	res, _ := q.homes[p].o.Propose(q.Context(), c)
	require.Equal(q, code.OK, res.Code)
}

func (q *partitioned) send(p, n int) {
	q.do(p, &queue.Enqueue{Stamp: stampZero, Publishes: []queue.Publish{{Messages: make([]queue.Message, n)}}})
}

func (q *partitioned) receive(p, n int, wait time.Duration) []Delivery {
	ds, err := q.homes[p].Receive(q.Context(), "g", ReceiveRequest{Max: n, Wait: wait})
	require.NoError(q, err)
	return ds
}

func (q *partitioned) release(p int, d Delivery, o ReleaseOptions) {
	res, err := q.homes[p].ReleaseWith(q.Context(), "g", []string{d.Receipt}, o)
	require.NoError(q, err)
	require.Equal(q, code.OK, res[0].Code)
	synctest.Wait()
}

func TestTokensOfPartitions(t *testing.T) {
	const keep = queue.LevelKeep
	inPartitions(t, "no rate, no call", keep, queue.GroupConfig{}, func(q *partitioned) {
		require.Len(q, q.receive(1, 100, 0), 100)
		require.Zero(q, q.calls.Load())
	})
	inPartitions(t, "equal shares at an old level", queue.LevelLimits, atRate(9, time.Second, 9), func(q *partitioned) {
		for p := range q.homes {
			require.Len(q, q.receive(p, 100, 0), 3)
		}
		require.Zero(q, q.calls.Load())
	})
	inPartitions(t, "an equal share without partition 0", keep, atRate(1, time.Second, 0), func(q *partitioned) {
		q.do(0, &queue.Group{Stamp: stampZero, Op: queue.GroupDelete, ID: worldGroup, ExpectedEpoch: 1})
		require.Len(q, q.receive(1, 100, 0), 1)
		require.Empty(q, q.receive(1, 100, 2900*time.Millisecond))
		require.Len(q, q.receive(1, 100, time.Second), 1)
	})
	inPartitions(t, "a short rate writes nothing", keep, atRate(9, time.Second, 9), func(q *partitioned) {
		require.Len(q, q.receive(2, 100, 0), 9)
		require.Empty(q, q.receive(0, 100, 0))
		require.Len(q, q.receive(1, 100, time.Second), 1)
		require.Zero(q, q.writes.Load())
	})
	inPartitions(t, "an unsent message returns its token", keep, atRate(1, time.Hour, 0), func(q *partitioned) {
		d := q.receive(2, 100, 0)[0]
		require.Empty(q, q.receive(1, 100, MaxWait))
		require.Less(q, q.calls.Load(), int64(15))
		q.release(2, d, ReleaseOptions{Unsent: true})
		require.Len(q, q.receive(1, 100, MaxWait), 1)
	})
	inPartitions(t, "a frozen home neither uses nor returns", keep, atRate(1, 10*time.Second, 0), func(q *partitioned) {
		q.late.Store(int64(11 * time.Second))
		require.Empty(q, q.receive(1, 1, time.Second))
		q.late.Store(0)
		require.Len(q, q.receive(2, 1, MaxWait), 1)
		require.Empty(q, q.receive(1, 1, 9*time.Second))
	})
	inPartitions(t, "a high rate for single receives", keep, atRate(50_000, time.Second, 500), func(q *partitioned) {
		for range 5 {
			q.send(1, 1000)
		}
		q.late.Store(int64(time.Millisecond))
		began := time.Now()
		for range 5000 {
			require.Len(q, q.receive(1, 1, time.Second), 1)
		}
		require.InDelta(q, 95, time.Since(began).Milliseconds(), 5)
		require.Less(q, q.calls.Load(), int64(30))
	})
}

func TestHoldOfPartitions(t *testing.T) {
	hold := ReleaseOptions{Hold: HoldGroup, Delay: time.Hour}
	inPartitions(t, "a late copy does not undo a lift", queue.LevelKeep, queue.GroupConfig{}, func(q *partitioned) {
		q.late.Store(int64(time.Second))
		q.release(1, q.receive(1, 1, 0)[0], hold)
		for _, k := range q.homes {
			_, err := k.LiftHolds(q.Context(), "g", Lift{Group: true})
			require.NoError(q, err)
		}
		require.Len(q, q.receive(1, 100, 0), 99)
		require.Empty(q, q.receive(1, 1, MaxWait))
		require.Len(q, q.receive(0, 1, 0), 1)

		q.release(2, q.receive(2, 1, 0)[0], hold)
		_, err := q.homes[2].AwaitHold(q.Context(), "g")
		require.NoError(q, err)
		require.Empty(q, q.receive(0, 1, MaxWait), "the next hold counts")
	})
	inPartitions(t, "partition 0 goes on for a lost home", queue.LevelKeep, queue.GroupConfig{}, func(q *partitioned) {
		require.NoError(q, q.homes[0].CopyHold(q.Context(), "g", func() (time.Duration, error) { return MaxHold, nil }))
		synctest.Wait()
		require.Empty(q, q.receive(2, 1, MaxWait))
		require.EqualValues(q, 2, q.calls.Load())
	})
}
