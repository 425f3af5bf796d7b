package queue_test

import (
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tierq/tierq/queue"
)

// searchAll returns what a search finds over all its calls.
func searchAll(t require.TestingT, m *queue.QueueStateMachine, s queue.Search) (all queue.Found, calls int) {
	for s.Limit, s.MaxBytes = 1000, 1<<20; ; s.From = all.Next {
		f, err := m.Search(s)
		require.NoError(t, err)
		all.Messages, all.Standings = append(all.Messages, f.Messages...), append(all.Standings, f.Standings...)
		if all.Seen, all.Next, calls = all.Seen+f.Seen, f.Next, calls+1; f.Next == 0 {
			return all, calls
		}
	}
}

// compareStandings expects a search to give each message the state in which the account counts it.
func compareStandings(t *rapid.T, m *queue.QueueStateMachine, id queue.GroupID, now queue.Stamp, want queue.Account) {
	ready, err := m.Readiness(id, now, &queue.HomeView{LookAhead: 1 << 20})
	require.NoError(t, err)
	in := &queue.InGroup{ID: id, Now: now, States: queue.StatesAll, Ready: ready}
	found, _ := searchAll(t, m, queue.Search{In: in})
	n := map[queue.States]uint64{}
	for _, at := range found.Standings {
		n[at.State]++
	}
	require.Equal(t, want, queue.Account{
		Ready: n[queue.StateReady], InFlight: n[queue.StateInFlight], Retrying: n[queue.StateRetrying],
		Delayed: n[queue.StateDelayed], Blocked: n[queue.StateBlocked], Dead: n[queue.StateDead],
		ByPriority: want.ByPriority,
	}, "group %d at %d", id, now)
}

func TestASearchMeetsAllItsConditions(t *testing.T) {
	m := shardAt(t, queue.LevelLimits, queue.QueueOptions{})
	for i, body := range []string{"order 7", "order 1042", "refund 1042", "order 1042"} {
		at := t0 + queue.Stamp(i)*1000
		message := typed("abab")[i]
		message.Body, message.Key = []byte(body), []byte(body[:1])
		if i == 1 {
			message.VisibleAt = at + queue.Hour
		}
		put(m, at, message)
	}
	key := queue.FilterTerm{Values: []string{"o"}}
	for name, c := range map[string]struct {
		queue.Search
		want []queue.Address
	}{
		"text":             {queue.Search{Text: []byte("1042")}, []queue.Address{2, 3, 4}},
		"no such text":     {queue.Search{Text: []byte("Order")}, nil},
		"text and key":     {queue.Search{Text: []byte("1042"), Terms: []queue.FilterTerm{key}}, []queue.Address{2, 4}},
		"key and filter":   {queue.Search{Terms: []queue.FilterTerm{key}, Filter: ofType("a")}, []queue.Address{1}},
		"since":            {queue.Search{Since: t0 + 1000}, []queue.Address{2, 3, 4}},
		"until":            {queue.Search{Until: t0 + 1000}, []queue.Address{1}},
		"between":          {queue.Search{Since: t0 + 1, Until: t0 + 2001}, []queue.Address{2, 3}},
		"before all":       {queue.Search{Until: t0}, nil},
		"after all":        {queue.Search{Since: t0 + 3001}, nil},
		"up to an address": {queue.Search{From: 2, To: 3}, []queue.Address{2, 3}},
	} {
		found, _ := searchAll(t, m.QueueStateMachine, c.Search)
		var got []queue.Address
		for i := range found.Messages {
			got = append(got, found.Messages[i].Address)
		}
		require.Equal(t, c.want, got, name)
	}
}

func TestOneCallOfASearchReadsLittle(t *testing.T) {
	m := shardAt(t, queue.LevelLimits, queue.QueueOptions{})
	for range 8 {
		put(m, t0, queue.Message{Body: make([]byte, 512<<10)})
	}
	put(m, t0+1000, make([]queue.Message, 5000)...)
	found, calls := searchAll(t, m.QueueStateMachine, queue.Search{Text: []byte("x")})
	require.EqualValues(t, 5008, found.Seen)
	require.Equal(t, 4+3, calls)
	found, _ = searchAll(t, m.QueueStateMachine, queue.Search{Text: []byte("x"), Until: t0 + 1})
	require.EqualValues(t, 8, found.Seen, "a time bounds what is read")
}
