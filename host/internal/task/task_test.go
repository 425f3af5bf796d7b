package task

import (
	"context"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/code"
)

func TestAwaitSaysWhyItEnds(t *testing.T) {
	g, never := NewGroup(), make(chan struct{})
	over, cancel := context.WithCancel(t.Context())
	cancel()
	require.True(t, code.Is(g.Await(over, never), code.DeadlineExceeded))

	var err error
	g.Go(func(context.Context) { err = g.Await(t.Context(), never) })
	g.Stop()
	g.Wait()
	require.True(t, code.Is(err, code.ShuttingDown))
}

func TestSignalKeepsOneNotification(t *testing.T) {
	b := NewSignal()
	b.Notify()
	b.Notify()
	require.Len(t, b, 1)
}

func TestBroadcastWakesOnlyEarlierWaiters(t *testing.T) {
	b := NewBroadcast()
	earlier := b.Next()
	b.Signal()
	<-earlier
	select {
	case <-b.Next():
		t.Fatal("a later waiter is woken")
	default:
	}
}
