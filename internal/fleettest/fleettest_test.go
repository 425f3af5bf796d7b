package fleettest

import (
	"context"
	"net"
	"net/http"
	"runtime"
	"sync"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/bootclock"
	"github.com/tierq/tierq/internal/faketime"
	"github.com/tierq/tierq/internal/memnet"
	"github.com/tierq/tierq/internal/network"
)

func TestClocksAndNetworkAreFakeOnlyInside(t *testing.T) {
	var dir string
	t.Run("inside", func(t *testing.T) {
		RunOnNet(t, func(t *testing.T, _ *memnet.Net) {
			dir = t.TempDir()
			booted := bootclock.Now()
			slow := func(http.ResponseWriter, *http.Request) { time.Sleep(time.Hour) }
			s := Start(NewServer(t, http.HandlerFunc(slow)))
			answer, err := http.Get(s.URL)
			require.NoError(t, err)
			require.NoError(t, answer.Body.Close())
			require.Equal(t, time.Hour+4*Delay, bootclock.Now()-booted)
		})
	})
	require.NoDirExists(t, dir)
	l, err := network.Listen("127.0.0.1:0")
	require.NoError(t, err)
	require.IsType(t, &net.TCPListener{}, l)
	require.NoError(t, l.Close())
}

// The stacks are real ones, so the test also notices if Go changes their format.
func TestWatchdogFindsAWaitForAMutex(t *testing.T) {
	var mu sync.Mutex
	var watcher sync.WaitGroup
	var stoppers []string
	stacks := make([]byte, 1<<20)
	look := func() []string { return clockStoppers(string(stacks[:runtime.Stack(stacks, true)])) }
	faketime.Test(t, func(t *testing.T) { require.Empty(t, look(), "a goroutine is at work") })

	mu.Lock()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	watcher.Go(func() {
		defer mu.Unlock()
		Poll(ctx, func() bool { stoppers = look(); return len(stoppers) > 0 })
	})
	faketime.Test(t, func(*testing.T) { mu.Lock() })
	watcher.Wait()
	require.Len(t, stoppers, 1)
	require.Contains(t, stoppers[0], "sync.Mutex.Lock")
}
