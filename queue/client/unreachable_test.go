package client

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/faketime"
	"github.com/tierq/tierq/queue/code"
)

func TestHomeIsUnreachableOnceItsAnswerIsLongOverdue(t *testing.T) {
	l, now := newLink("home"), time.Now()
	l.take(now)
	l.answered()
	l.failed(now, func(int) time.Duration { return 0 })
	l.silentSince(now.Add(time.Minute))
	require.False(t, l.unreachable(now, homePatience), "a long poll broke: the fleet may replace a dead home")
	l.silentSince(now.Add(-homePatience - 1))
	require.True(t, l.unreachable(now, homePatience))
	l.take(now)
	require.True(t, l.unreachable(now, homePatience), "another call tries again")
	l.answered()
	require.False(t, l.unreachable(now, homePatience))
}

func TestCallIsForwardedByTheHostThatNamesAnUnreachableHome(t *testing.T) {
	c := &Client{opts: Options{Clock: newFakeClock()}}
	none := func() time.Duration { return 0 }
	c.router = newRouter([]string{"home:1", "other:1"}, c.opts.Clock, func(int) time.Duration { return 0 }, none)
	home, _, _ := c.router.pick(route{}, "")
	c.router.failed(home)
	other, _, _ := c.router.pick(route{}, "")

	call := &tries{c: c, h: how{to: homeOf("q", "g")}, direct: true}
	require.True(t, call.redirected(other, &code.Error{Code: code.NotOwner, HomeAPI: home.addr}))
	require.True(t, c.forwards())
	next, _, _ := c.router.pick(call.h.to, call.avoid)
	require.Equal(t, other.addr, next.addr, "a dial to the home would only run out of time")
}

func TestHomeThatFailedLongAgoIsTriedAgain(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := &Client{}
		c.opts.EnsureDefaults()
		none := func() time.Duration { return 0 }
		c.router = newRouter([]string{"home:1", "other:1"}, c.opts.Clock, func(int) time.Duration { return 0 }, none)
		home, _, _ := c.router.pick(route{}, "")
		c.router.failed(home) // The client has started before this host.
		other, _, _ := c.router.pick(route{}, "")
		next := func() string {
			call := &tries{c: c, h: how{to: homeOf("q", "g")}, direct: true}
			require.True(t, call.redirected(other, &code.Error{Code: code.NotOwner, HomeAPI: home.addr}))
			l, _, _ := c.router.pick(call.h.to, call.avoid)
			return l.addr
		}
		for _, pause := range []time.Duration{homePatience + 1, forwardFor} {
			<-time.After(pause)
			require.Equal(t, home.addr, next())
			require.False(t, c.forwards())
			c.router.failed(home)
			require.Equal(t, other.addr, next())
			require.True(t, c.forwards())
		}
	})
}

func TestRefusedChangeIsNotRepeatedJustBeforeItsDeadline(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := &Client{}
		c.opts.EnsureDefaults()
		c.router = newRouter([]string{"host:1"}, c.opts.Clock, c.reconnectPause, nil)
		refusal := &code.Error{Code: code.StorageHighWatermark, Effect: code.EffectNone, RetryAfterMs: 1}
		after := func(left time.Duration) error {
			ctx, cancel := context.WithTimeout(t.Context(), left)
			defer cancel()
			call := &tries{c: c, h: how{mutates: true, idempotent: true, began: time.Now()}}
			return call.after(ctx, newLink("host"), refusal)
		}
		require.NoError(t, after(2*leastTry))
		require.True(t, code.Is(after(leastTry), code.StorageHighWatermark))
	})
}

func TestPublishLeavesAHostThatIsReadOnly(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := &Client{}
		c.opts.EnsureDefaults()
		c.router = newRouter([]string{"stalled:1", "other:1"}, c.opts.Clock, c.reconnectPause, nil)
		call := &tries{c: c, h: how{to: route{kind: toLeader, queue: "q"}, mutates: true, idempotent: true}}
		stalled, _, _ := c.router.pick(call.h.to, "")
		require.NoError(t, call.after(t.Context(), stalled, code.New(code.ReadOnlyDegraded, "")))
		next, _, _ := c.router.pick(call.h.to, call.avoid)
		require.Equal(t, "other:1", next.addr)
	})
}
