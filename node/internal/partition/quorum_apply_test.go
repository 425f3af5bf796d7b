package partition

import (
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/faketime"
)

// Nobody asks for the level while the only proposal is under way, and the log does not grow.
func TestSlowApplyOfALoneBatchIsNoLostQuorum(t *testing.T) {
	for name, tc := range map[string]struct {
		commit, apply time.Duration
		readOnly      bool
	}{
		"slow apply":  {10 * ms, 2 * time.Second, false},
		"both slow":   {450 * ms, time.Second, false},
		"slow commit": {650 * ms, time.Second, true},
		"stuck apply": {10 * ms, applyTimeout, true},
	} {
		faketime.Test(t, func(t *testing.T) {
			start := time.Now()
			now := func() time.Duration { return time.Since(start) }
			var applying atomic.Bool
			l := newQuorumLevel()
			l.apply = applyWatch{onlyApplying: applying.Load, boot: now}
			n := l.began(now())
			<-time.After(tc.commit)
			applying.Store(true)
			<-time.After(tc.apply)
			applying.Store(false)
			l.ended(n, 1, 1, now())
			require.Equal(t, tc.readOnly, l.isReadOnly(now()), name)

			l.began(now())
			<-time.After(QuorumAckTimeout)
			require.True(t, l.isReadOnly(now()), "%s: a quorum that is lost next shows as early as ever", name)
		})
	}
}

func TestLoadExcusesALateCommitOnlyWhileAQuorumLives(t *testing.T) {
	for lost, readOnlyAfter := range map[bool]time.Duration{false: applyTimeout, true: QuorumAckTimeout} {
		faketime.Test(t, func(t *testing.T) {
			began, l := time.Now(), newQuorumLevel()
			now := func() time.Duration { return time.Since(began) }
			l.apply = applyWatch{onlyApplying: func() bool { return false }, boot: now}
			l.busy = func() bool { return true }
			l.noQuorum = func() bool {
				l.mark() // The fleet holds its own lock while it calls the level.
				return lost
			}
			n := l.began(0)
			<-time.After(readOnlyAfter - time.Millisecond)
			require.False(t, l.isReadOnly(now()))
			<-time.After(2 * time.Millisecond)
			require.True(t, l.isReadOnly(now()))
			l.ended(n, 0, 0, now())
			<-time.After(slowProposal)
		})
	}
}
