package admission

import (
	"context"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/faketime"
	"github.com/tierq/tierq/queue/code"
)

// smallGate is that of a host with 512 MiB: new answers may fill 12 MiB.
func smallGate() *Gate { return NewGate(Options{Bytes: 16 << 20, TenantBytes: 16 << 20}) }

func answerFor(t *testing.T, g *Gate, queue string) *Answer {
	return AnswerOf(g.WithAnswer(t.Context(), Caller{Tenant: "t", Queue: queue}))
}

// fill charges up to 100 messages, as a home does, and returns their number.
func fill(a *Answer, size int) (n int) {
	for n < 100 && a.Charge(size, n == 0) {
		n++
	}
	return n
}

func TestBatchesShrinkAndThenWait(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		g := smallGate()
		var unread []*Answer
		last := 24 // an eighth of the room
		for {
			a := answerFor(t, g, "slow")
			n := fill(a, 64<<10)
			require.LessOrEqual(t, n, last)
			if unread, last = append(unread, a), n; n == 0 {
				break
			}
		}
		require.Greater(t, len(unread), 30, "each of thirty slow workers has a batch")
		require.LessOrEqual(t, g.answers.Usage()["t"], 12<<20)
		require.Equal(t, 1, fill(answerFor(t, g, "quiet"), 1<<20))

		waiting := unread[len(unread)-1]
		require.True(t, waiting.Lacks())
		require.True(t, code.Is(waiting.Await(t.Context(), time.Now()), code.Backpressure))
		time.AfterFunc(5*time.Second, unread[0].Release)
		require.NoError(t, waiting.Await(t.Context(), time.Now().Add(time.Minute)))
		require.NotZero(t, fill(waiting, 64<<10))
	})
}

func TestLongPollHoldsNothing(t *testing.T) {
	g := smallGate()
	a := answerFor(t, g, "q")
	require.NoError(t, a.Await(t.Context(), time.Now()))
	a.Idle()
	require.True(t, a.Charge(100, true))
	require.Empty(t, g.answers.Usage())
}

func TestRequestToAHostThatIsDownHoldsNothing(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		g := smallGate()
		var down atomic.Bool
		ask := func() *Remote {
			a := AnswerOf(g.WithAnswer(t.Context(), Caller{Tenant: "t", Queue: "q"}))
			r, err := a.Ask(t.Context(), 4<<20, time.Now(), nil, down.Load)
			require.NoError(t, err)
			return r
		}
		early := ask()
		time.Sleep(time.Second)
		require.NotEmpty(t, g.answers.Usage(), "a slow host may still send all that it was asked for")

		down.Store(true)
		time.Sleep(2 * pollReserved)
		require.Empty(t, g.answers.Usage())
		late := ask()
		require.Empty(t, g.answers.Usage())
		require.Equal(t, g.leastBatch(), late.MaxBytes)

		early.Done(0, 0)
		late.Done(0, 0)
		require.Empty(t, g.answers.Usage())
		require.Empty(t, g.remote.queues)
	})
}

func TestPollsOfOtherHostsEndWhenTheirQueueIsShort(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		g := smallGate()
		var polls []*Remote
		asked, stopped := 0, 0
		ctx, end := context.WithCancel(t.Context())
		for range 100 {
			a := AnswerOf(g.WithAnswer(ctx, Caller{Tenant: "t", Queue: "q"}))
			r, err := a.Ask(ctx, 4<<20, time.Now(), func() { stopped++ }, func() bool { return false })
			require.NoError(t, err)
			polls, asked = append(polls, r), asked+r.MaxBytes
		}
		require.Empty(t, g.answers.Usage())
		require.Less(t, asked, 20<<20)

		for _, r := range polls[:12] {
			require.Zero(t, stopped)
			r.Done(1<<20, 1<<20)
		}
		require.Equal(t, 88, stopped)
		end()
		synctest.Wait()
		for _, r := range polls[12:] {
			r.Done(1<<20, 1<<20) // These come after their receives have ended.
		}
		require.Empty(t, g.answers.Usage())
		require.Empty(t, g.remote.queues)
	})
}
