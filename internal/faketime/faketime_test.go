package faketime

import (
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// With synctest.Test in place of Test, this crashes the race detector on any machine with two CPUs.
func TestDueTimersOfManyGoroutines(t *testing.T) {
	processors := runtime.GOMAXPROCS(0)
	Test(t, func(t *testing.T) {
		began := time.Now()
		var all sync.WaitGroup
		for range 8 {
			all.Go(func() {
				for range 20_000 {
					<-time.After(0)
				}
				<-time.After(time.Hour)
			})
		}
		all.Wait()
		require.Equal(t, time.Hour, time.Since(began))
	})
	require.Equal(t, processors, runtime.GOMAXPROCS(0))
}

func TestLastBubbleGivesTheProcessorsBack(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(3))
	var b bubbles
	b.enter()
	b.enter()
	b.leave()
	require.Equal(t, 1, runtime.GOMAXPROCS(0))
	b.leave()
	require.Equal(t, 3, runtime.GOMAXPROCS(0))
}
