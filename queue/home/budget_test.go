package home

import (
	"fmt"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// budgeted is a shard with groups "g" and "h" whose tenant has a quota of leases.
type budgeted struct {
	*testing.T
	r       *fakeRaft
	k       *Keeper
	account *Account
}

// withBudget also requires that a closed keeper has returned everything.
func withBudget(t *testing.T, leases int, test func(b *budgeted)) {
	bubble(t, 2, queue.QueueOptions{}, func(t *testing.T, r *fakeRaft, k *Keeper) {
		host := NewBudget(1 << 20)
		b := &budgeted{t, r, k, host.NewAccount(leases)}
		k.o.Account = func() *Account { return b.account }
		r.create("g", r.replicas[0], queue.GroupConfig{})
		r.create("h", r.replicas[0], queue.GroupConfig{})
		test(b)
		r.replicas[0].close()
		require.Zero(t, host.Leases())
		require.Zero(t, b.account.Tracked())
		require.Zero(t, host.waiting.Len())
	})
}

func (b *budgeted) take(group string, n int) []Delivery {
	ds, err := b.k.Receive(within(time.Minute), group, ReceiveRequest{Max: n, Wait: 3 * time.Second})
	require.NoError(b, err)
	return ds
}

func (b *budgeted) release(group string, ds []Delivery) {
	_, err := b.k.Release(within(time.Second), group, receipts(ds...))
	require.NoError(b, err)
}

func (b *budgeted) trim() {
	b.k.Trim()
	pass(time.Millisecond)
}

func TestLeaseQuotaRefusesSoon(t *testing.T) {
	withBudget(t, 5, func(b *budgeted) {
		b.r.send(10)
		require.Len(b, b.take("g", 3), 3)
		require.Len(b, b.take("h", 3), 2)
		for wait, want := range map[time.Duration]time.Duration{0: 0, MaxWait: quotaPatience} {
			began := time.Now()
			_, err := b.k.Receive(within(time.Minute), "g", ReceiveRequest{Wait: wait})
			require.Equal(b, code.ConsumerLimit, refusal(b.T, err))
			require.ErrorContains(b, err, "--max-leases")
			require.Equal(b, want, time.Since(began))
		}
	})
}

func TestEveryEndOfALeaseFreesTheQuota(t *testing.T) {
	group := func(op queue.GroupOp) func(*budgeted, []Delivery) {
		return func(b *budgeted, _ []Delivery) { b.r.must(&queue.Group{Op: op, ID: 2, ExpectedEpoch: 1}) }
	}
	for name, free := range map[string]func(*budgeted, []Delivery){
		"ack":     func(b *budgeted, ds []Delivery) { codes(b.T)(b.k.Ack(within(time.Second), "h", receipts(ds...))) },
		"release": func(b *budgeted, ds []Delivery) { b.release("h", ds) },
		"expiry":  func(*budgeted, []Delivery) { pass(17 * time.Second) },
		"move":    func(b *budgeted, _ []Delivery) { b.r.giveHome(2, b.r.replicas[1]) },
		"purge":   func(b *budgeted, _ []Delivery) { b.r.must(&queue.Retention{PurgeTo: 600}); b.trim() },
		"raise":   func(b *budgeted, _ []Delivery) { b.account.SetLimit(601) },
		"delete":  group(queue.GroupDelete),
		"reset":   group(queue.GroupReset),
	} {
		t.Run(name, func(t *testing.T) {
			withBudget(t, 600, func(b *budgeted) {
				b.r.send(601)
				held := b.take("h", 600)
				pass(13 * time.Second)
				parked := receiveLater(b.k, ReceiveRequest{Wait: MaxWait, Patient: true})
				pass(time.Second)
				require.Empty(b, parked)
				free(b, held)
				pass(time.Second)
				require.Len(b, parked, 1)
				require.Len(b, (<-parked).ds, 1)
				if name != "raise" {
					require.Equal(b, 1, b.account.Leases())
				}
			})
		})
	}
}

func TestWaitingGroupsAndTenantsTakeTurns(t *testing.T) {
	host := NewBudget(1)
	a, b := host.NewAccount(5), host.NewAccount(5)
	var woken *share
	shares := []*share{{account: a}, {account: a}, {account: a}, {account: b}}
	for i, s := range shares {
		s.wake = func() { woken = s }
		require.Equal(t, i == 0, s.acquire(0, 3) == 1)
	}
	require.ErrorContains(t, b.refusal(), "bounds.max_leases")
	holder := shares[0]
	for _, next := range []int{1, 3, 2, 0, 3, 1} {
		require.Zero(t, holder.acquire(0, 3), "the lease that a group frees goes to a group that waits")
		require.Same(t, shares[next], woken)
		holder = woken
		require.Equal(t, 1, holder.acquire(0, 3))
		require.Equal(t, 1, host.Leases())
	}
}

func TestRecordedLeasesAboveTheQuotaAreHonoured(t *testing.T) {
	withBudget(t, 10, func(b *budgeted) {
		b.r.send(20)
		held := b.take("g", 10)
		pass(2 * time.Second)
		b.r.replicas[0].close()
		b.account.SetLimit(2)
		b.k = b.r.replicas[0].open()
		synctest.Wait()
		b.k.o.Account = func() *Account { return b.account }
		for i, d := range held {
			require.Equal(b, []code.Code{code.OK}, ack(b.T, b.k, d.Receipt))
			synctest.Wait()
			require.Equal(b, 9-i, b.account.Leases())
		}
		require.Len(b, b.take("g", 10), 2)
	})
}

// Released messages hold no lease, and stay in their ledgers.
func TestLookAheadIsBoundedAcrossGroups(t *testing.T) {
	withBudget(t, 1000, func(b *budgeted) {
		const groups = 50
		b.r.send(1000)
		for i := range groups {
			name := fmt.Sprint("g", i)
			b.r.create(name, b.r.replicas[0], queue.GroupConfig{})
			ds := b.take(name, 1000)
			require.NotEmpty(b, ds, "no group stands still")
			b.release(name, ds)
		}
		require.InDelta(b, 2*lookAheadKeyed, b.account.Tracked(), groups*shortPage)

		pass(idleAfter)
		b.trim()
		require.Less(b, b.account.Tracked(), lookAheadKeyed)
		for _, g := range b.k.list(nil) {
			g.mu.Lock()
			name, room, tracked := g.info.Name, cap(g.led.levels.at(0).timed.items), len(g.led.tracked)
			g.mu.Unlock()
			require.LessOrEqual(b, room, 4*max(tracked, shortPage))
			if tracked == 0 {
				require.EqualValues(b, 1, b.take(name, 1)[0].Message.Address, "forgotten messages come again")
			}
		}
	})
}
