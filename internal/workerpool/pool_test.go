package workerpool

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Every task starts at once, however many are running, and only maxIdle workers remain afterwards.
func TestPool(t *testing.T) {
	p := New()
	const n = 3 * maxIdle
	goOn := make(chan struct{})
	began, ended := make(chan int, n), make(chan int, n)
	for i := range n {
		p.Do(func() { began <- i; <-goOn; ended <- i })
	}
	for range n {
		<-began
	}
	close(goOn)
	for range n {
		<-ended
	}
	require.Eventually(t, func() bool { return len(p.idle) == maxIdle }, 30*time.Second, time.Millisecond)
	p.Do(func() { ended <- 0 })
	<-ended
	p.Close()
	require.Eventually(t, func() bool { return len(p.idle) == 0 }, 30*time.Second, time.Millisecond)
}

// BenchmarkPool compares a new goroutine with a reused worker, for a task that needs 8 KiB of stack as a publish does.
func BenchmarkPool(b *testing.B) {
	p := New()
	defer p.Close()
	for _, way := range []struct {
		name string
		do   func(func())
	}{{"new", func(f func()) { go f() }}, {"pool", p.Do}} {
		b.Run(way.name, func(b *testing.B) {
			done := make(chan byte)
			for b.Loop() {
				way.do(func() { done <- deep(32) })
				<-done
			}
		})
	}
}

//go:noinline
func deep(n int) byte {
	var frame [256]byte
	if n > 0 {
		frame[n] = deep(n - 1)
	}
	return frame[n] + byte(n)
}
