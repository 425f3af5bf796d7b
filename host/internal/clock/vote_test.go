package clock

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/faketime"
	"github.com/tierq/tierq/queue/code"
)

func TestACallWaitsForTheFirstComparisonOfClocks(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		answeredAfter := func(wait time.Duration) *Clock {
			began := time.Now()
			c := newClock(time.Now, func() time.Duration { return time.Since(began) }, func() []time.Duration {
				if time.Since(began) < wait {
					return nil
				}
				return []time.Duration{0}
			})
			c.single = func() bool { return false }
			return c
		}
		now, err := answeredAfter(time.Second).AwaitCompared()
		require.NoError(t, err)
		require.EqualValues(t, time.Now().UnixMilli(), now)

		alone, began := answeredAfter(time.Hour), time.Now()
		for range 2 {
			_, err = alone.AwaitCompared()
			require.True(t, code.Is(err, code.ClockSkew))
			require.Equal(t, compareWait, time.Since(began), "only the first call waits")
		}
	})
}
