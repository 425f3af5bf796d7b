package task

import (
	"sync/atomic"
	"time"
)

// Signal wakes the one goroutine that receives from it. Several notifications before the next receive count as one.
type Signal chan struct{}

// NewSignal returns a signal without a pending notification.
func NewSignal() Signal { return make(Signal, 1) }

// Notify wakes the receiver. It never blocks.
func (s Signal) Notify() {
	select {
	case s <- struct{}{}:
	default:
	}
}

// Broadcast tells any number of waiters that something has changed.
type Broadcast struct{ c atomic.Pointer[chan struct{}] }

// NewBroadcast returns a broadcast that has not signalled.
func NewBroadcast() *Broadcast {
	b := &Broadcast{}
	b.c.Store(new(make(chan struct{})))
	return b
}

// Next returns a channel that the next Signal closes. A waiter takes the channel before it looks at its condition.
func (b *Broadcast) Next() <-chan struct{} { return *b.c.Load() }

// Signal wakes all waiters.
func (b *Broadcast) Signal() { close(*b.c.Swap(new(make(chan struct{})))) }

// Occasionally limits a repeated log line to one a minute. The zero value is ready.
type Occasionally struct{ last atomic.Pointer[time.Time] }

// Due says whether the line is to be logged now.
func (o *Occasionally) Due() bool {
	last := o.last.Load()
	return (last == nil || time.Since(*last) >= time.Minute) && o.last.CompareAndSwap(last, new(time.Now()))
}
