package logpin

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

const (
	lapse  = 4 * time.Second
	plenty = 1 << 40
)

var member = Key{Shard: 2, Replica: 3}

// leader is a Table whose engine asks for the member's state each second.
type leader struct {
	Table
	now time.Time
}

func newLeader() *leader { return &leader{Table{Lapse: lapse}, time.Unix(1e9, 0)} }

func (l *leader) second(spare uint64, fetches ...Fetch) State {
	l.now = l.now.Add(time.Second)
	l.Invite(member, 50, l.now)
	l.Update(fetches, spare, l.now)
	return l.Of(member)
}

func TestHoldLastsWhileTheFetchGetsOn(t *testing.T) {
	l := newLeader()
	require.Equal(t, State{First: 50}, l.second(plenty))
	for range 100 {
		require.Equal(t, State{First: 50}, l.second(plenty, Fetch{Key: member, Waiting: true}))
	}
	for step := range uint64(1000) {
		s := l.second(plenty, Fetch{Key: member, Steps: step / 20, Applied: 70 + step, LogBytes: 2<<30 + step<<20})
		require.Equal(t, State{First: 50, Held: true, From: 70}, s)
	}
	require.False(t, l.Holds(member.Shard+1))
	l.Update(nil, plenty, l.now.Add(lapse-1))
	require.True(t, l.Holds(member.Shard), "the engine's next probe must still find the log")
	l.Update(nil, plenty, l.now.Add(lapse))
	require.Empty(t, l.All())
}

func TestHoldIsBounded(t *testing.T) {
	for name, c := range map[string]struct {
		report  func(second uint64) []Fetch
		spare   uint64
		seconds uint64
		want    error
	}{
		"no answer":   {func(uint64) []Fetch { return nil }, plenty, 30, errStalled},
		"no progress": {func(uint64) []Fetch { return []Fetch{{Key: member}} }, plenty, 30, errStalled},
		"log size":    {growing, plenty, 1025, errLogSize},
		"space":       {growing, 5 << 20, 6, errSpace},
		"given up":    {func(s uint64) []Fetch { return []Fetch{{Key: member, GivenUp: s > 2}} }, plenty, 3, ErrGivenUp},
	} {
		t.Run(name, func(t *testing.T) {
			l := newLeader()
			for s := range c.seconds {
				require.NoError(t, l.second(c.spare, c.report(s)...).Refused)
			}
			for s := range uint64(100) {
				require.ErrorIs(t, l.second(c.spare, c.report(c.seconds+s)...).Refused, c.want)
				require.False(t, l.Holds(member.Shard))
			}
		})
	}
}

func growing(s uint64) []Fetch { return []Fetch{{Key: member, Steps: s, LogBytes: s << 20}} }

func TestOnlyRunningFetchesCountTowardsTheLimit(t *testing.T) {
	var others []Fetch
	for shard := range uint64(maxHeld) {
		others = append(others, Fetch{Key: Key{Shard: 10 + shard}})
	}
	for ended, want := range []error{errTooMany, nil} {
		l := newLeader()
		l.second(plenty, others...)
		require.Equal(t, want, l.second(plenty, append([]Fetch{{Key: member}}, others[ended:]...)...).Refused)
	}
}

func TestReplicaMayTryAgainAfterItGaveUp(t *testing.T) {
	l := newLeader()
	for range 60 {
		l.second(plenty, Fetch{Key: member, GivenUp: true})
	}
	require.NoError(t, l.second(plenty).Refused, "the replica needs an invitation to begin")
	require.True(t, l.second(plenty, Fetch{Key: member}).Held)
}
