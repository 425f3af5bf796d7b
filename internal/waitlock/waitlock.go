// Package waitlock has mutexes that may be held during a wait for the network or a timer.
//
// A goroutine that waits for a mutex of package sync stops the fake clock of a test. If the holder needs time to pass,
// neither ever goes on. In such a test these mutexes poll instead. Everywhere else they are those of package sync.
package waitlock

import (
	"sync"
	"sync/atomic"
	"time"
)

var polling atomic.Bool

// Replace makes waiters poll until restore is called. It applies to the whole process, and only package fleettest may
// call it.
func Replace() (restore func()) {
	polling.Store(true)
	return func() { polling.Store(false) }
}

// Mutex is a sync.Mutex whose waiters let a fake clock run.
type Mutex struct{ sync.Mutex }

// Lock waits for the lock.
func (m *Mutex) Lock() { acquire(m.Mutex.Lock, m.TryLock) }

// RWMutex is a sync.RWMutex whose waiters let a fake clock run.
type RWMutex struct{ sync.RWMutex }

// Lock waits for the write lock.
func (m *RWMutex) Lock() { acquire(m.RWMutex.Lock, m.TryLock) }

// RLock waits for a read lock.
func (m *RWMutex) RLock() { acquire(m.RWMutex.RLock, m.TryRLock) }

func acquire(lock func(), try func() bool) {
	if !polling.Load() {
		lock()
		return
	}
	for pause := time.Microsecond; !try(); pause = min(2*pause, time.Millisecond) {
		time.Sleep(pause)
	}
}
