package waitlock

import (
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/faketime"
)

// holdAll holds each lock for a second, from goroutines that start together, and returns the seconds that it took.
func holdAll(locks ...func() (unlock func())) int {
	var holders sync.WaitGroup
	began := time.Now()
	for _, lock := range locks {
		holders.Go(func() {
			defer lock()()
			time.Sleep(time.Second)
		})
	}
	holders.Wait()
	return int(time.Since(began).Seconds())
}

func TestWaitersLetTheClockRun(t *testing.T) {
	defer Replace()()
	faketime.Test(t, func(t *testing.T) {
		var m Mutex
		lock := func() func() { m.Lock(); return m.Unlock }
		require.Equal(t, 3, holdAll(lock, lock, lock))

		var rw RWMutex
		write := func() func() { rw.Lock(); return rw.Unlock }
		read := func() func() { rw.RLock(); return rw.RUnlock }
		require.Equal(t, 1, holdAll(read, read))
		require.Equal(t, 3, holdAll(write, read, write))
	})
}

func TestLocksWithoutPolling(t *testing.T) {
	var m Mutex
	m.Lock()
	require.False(t, m.TryLock())
	m.Unlock()
	require.Zero(t, testing.AllocsPerRun(10, func() { m.Lock(); defer m.Unlock() }))
}
