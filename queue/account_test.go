package queue_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/queuetest"
)

// compareAccounts sorts each group's messages one by one, at several times, and expects the same of Count.
func (p *pair) compareAccounts(t *rapid.T, o observed) {
	times := []queue.Stamp{o.Meta.Clock}
	for _, k := range o.Due[:min(len(o.Due), 3)] {
		times = append(times, max(k.VisibleAt, o.Meta.Clock))
	}
	for _, g := range o.Groups {
		for _, now := range times {
			got, err := p.real.Count(g.Info.ID, now, &queue.HomeView{LookAhead: 1 << 20})
			require.NoError(t, err)
			require.Equal(t, g.Info.Counters.Unfinished, got.Unfinished())
			if !handedOutEarly(o, g, now) {
				require.Equal(t, sortOneByOne(g, now), got.Account, "group %d at %d", g.Info.ID, now)
				compareStandings(t, p.real.QueueStateMachine, g.Info.ID, now, got.Account)
			}
		}
	}
}

// handedOutEarly says whether the group has touched a message that is not due. No home does, but the generator may.
func handedOutEarly(o observed, g observedGroup, now queue.Stamp) bool {
	return slices.ContainsFunc(o.Due, func(k queue.DelayedKey) bool {
		untouched := func(d queue.Deliverable) bool { return d.Address == k.Address && !d.HasRetry }
		return k.VisibleAt > now && k.Address > g.Info.Start && !slices.ContainsFunc(g.Deliverables, untouched)
	})
}

func sortOneByOne(g observedGroup, now queue.Stamp) queue.Account {
	a := queue.Account{Dead: uint64(len(g.Dead))}
	for _, d := range g.Deliverables {
		holdsUp := func(other queue.Deliverable) bool {
			return string(other.Key) == string(d.Key) &&
				(other.Address < d.Address || other.HasLease && !g.Info.Config.KeyBatches)
		}
		if d.Priority > 0 {
			a.ByPriority[d.Priority]++
		}
		switch {
		case d.HasLease:
			a.InFlight++
		case d.VisibleAt > now:
			a.Delayed++
		case d.Retry.NotBefore > now:
			a.Retrying++
		case len(d.Key) > 0 && slices.ContainsFunc(g.Deliverables, holdsUp):
			a.Blocked++
		default:
			a.Ready++
		}
	}
	return a
}

func TestAnAccountFitsCountersOfAnotherMoment(t *testing.T) {
	for _, c := range []struct {
		from       queue.Account
		unfinished uint64
		want       queue.Account
	}{
		{queue.Account{Ready: 2, InFlight: 1}, 5, queue.Account{Ready: 4, InFlight: 1}},
		{queue.Account{Ready: 2, Blocked: 1}, 5, queue.Account{Ready: 2, Blocked: 3}},
		{queue.Account{Ready: 2, InFlight: 3, Delayed: 4}, 5, queue.Account{InFlight: 3, Delayed: 2}},
		{queue.Account{Retrying: 1, Blocked: 9, LookAheadFull: true}, 1, queue.Account{Retrying: 1}},
	} {
		require.Equal(t, c.want, c.from.Fit(c.unfinished, 0))
	}
}

// keyedGroup makes a queue with key order, a group, and a message for each key.
func keyedGroup(t testing.TB, body []byte, keys ...string) (*queuetest.Machine, queue.GroupID) {
	m := queuetest.New(t)
	o := m.Meta().Options
	o.Ordering = queue.OrderKey
	require.Equal(t, code.OK, m.Do(&queue.Retention{Stamp: 1, Options: &o}).Code)
	id := create(t, m, "g", queue.Start{})
	for _, key := range keys {
		message := queue.Message{Key: []byte(key), Body: body}
		r := m.Do(&queue.Enqueue{Stamp: 1, Publishes: []queue.Publish{{Messages: []queue.Message{message}}}})
		require.Equal(t, code.OK, r.Publishes[0].Messages[0].Code)
		m.Log = nil
	}
	return m, id
}

func TestAnAccountTakesTheHomesView(t *testing.T) {
	m, id := keyedGroup(t, nil, "a", "a", "a", "b", "b", "", "")
	first, second := []queue.Address{1}, []queue.Address{2}
	for name, c := range map[string]struct {
		view queue.HomeView
		want queue.Account
	}{
		"no ledger":   {queue.HomeView{LookAhead: 9}, queue.Account{Ready: 4, Blocked: 3}},
		"a head held": {queue.HomeView{LookAhead: 9, Held: first}, queue.Account{Ready: 3, InFlight: 1, Blocked: 3}},
		"a redriven message behind a held one": {
			queue.HomeView{LookAhead: 9, Held: second, Requeued: first},
			queue.Account{Ready: 3, InFlight: 1, Blocked: 3},
		},
		"more than the look-ahead": {queue.HomeView{LookAhead: 4}, queue.Account{Ready: 2, Blocked: 5}},
		"one key fills the look-ahead": {
			queue.HomeView{LookAhead: 2, Held: first}, queue.Account{InFlight: 1, Blocked: 6, LookAheadFull: true},
		},
		"a ledger that has stopped": {
			queue.HomeView{LookAhead: 9, Stalled: true}, queue.Account{Blocked: 7, LookAheadFull: true},
		},
	} {
		got, err := m.Count(id, 2, &c.view)
		require.NoError(t, err)
		require.Equal(t, c.want, got.Account, name)
	}
}

func TestACountReadsABoundedPartOfLargeMessages(t *testing.T) {
	skipIfShort(t)
	keys := make([]string, 160)
	for i := range keys {
		keys[i] = fmt.Sprint(i / 2)
	}
	m, id := keyedGroup(t, make([]byte, 512<<10), keys...)
	got, err := m.Count(id, 2, &queue.HomeView{LookAhead: 1000})
	require.NoError(t, err)
	require.Equal(t, queue.Account{Ready: 80, Blocked: 80, Estimated: true}, got.Account)
	require.Less(t, got.Steps, uint64(66<<10))
}

// A backlog without failures, delays and key order costs no read, and many delayed messages cost few.
func TestACountIsCheapForCommonBacklogs(t *testing.T) {
	m := queuetest.New(t)
	id := create(t, m, "g", queue.Start{})
	publishMany(t, m, 5000)
	view := &queue.HomeView{LookAhead: 1 << 17}
	got, err := m.Count(id, 2, view)
	require.NoError(t, err)
	require.Equal(t, queue.Account{Ready: 5000}, got.Account)
	require.Zero(t, got.Steps)

	now, later := m.Meta().Clock, make([]queue.Message, 5000)
	for i := range later {
		later[i].VisibleAt = now + 1 + queue.Stamp(i)
	}
	m.Do(&queue.Enqueue{Stamp: now, Publishes: []queue.Publish{{Messages: later}}})
	for _, due := range []uint64{0, 10, 4990, 5000} {
		got, err = m.Count(id, now+queue.Stamp(due), view)
		require.NoError(t, err)
		require.Equal(t, queue.Account{Ready: 5000 + due, Delayed: 5000 - due}, got.Account)
		require.LessOrEqual(t, got.Steps, uint64(10))
	}
}

// BenchmarkCount counts a full look-ahead of a queue with key order.
func BenchmarkCount(b *testing.B) {
	keys := make([]string, 17_000)
	for i := range keys {
		keys[i] = fmt.Sprint("customer-", i/2)
	}
	m, id := keyedGroup(b, make([]byte, 256), keys...)
	var count queue.Count
	for b.Loop() {
		count, _ = m.Count(id, 2, &queue.HomeView{LookAhead: 16_640})
	}
	b.ReportMetric(float64(b.Elapsed().Nanoseconds())/float64(b.N)/float64(count.Steps), "ns/step")
}
