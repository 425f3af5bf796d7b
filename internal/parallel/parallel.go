// Package parallel runs many small steps in parallel, on a bounded number of goroutines. Backups, restores and
// `tierq apply` use it.
package parallel

import (
	"sync"
	"sync/atomic"
)

const (
	// mostWorkers stays well below the wakes that a host lets one tenant wait for.
	mostWorkers = 32
	// stepsPerWorker keeps a short list in order, and gentle to a fleet whose few queues may be large.
	stepsPerWorker = 8
)

// Workers returns how many of n steps Do runs at once.
func Workers(n int) int { return min(max(n/stepsPerWorker, 1), mostWorkers) }

// Do calls step for 0 to n-1, and begins the steps in that order. After an error it begins no further step, lets the
// begun steps end, and returns that first error.
func Do(n int, step func(i int) error) error { return DoShared(1, n, step) }

// DoShared is Do for one of so many lists that run at once. Together they use no more goroutines than one list may.
func DoShared(lists, n int, step func(i int) error) error {
	var next atomic.Int64
	var failed atomic.Pointer[error]
	var workers sync.WaitGroup
	for range min(Workers(n), max(mostWorkers/lists, 1)) {
		workers.Go(func() {
			for failed.Load() == nil {
				i := int(next.Add(1)) - 1
				if i >= n {
					return
				}
				if err := step(i); err != nil {
					failed.CompareAndSwap(nil, &err)
				}
			}
		})
	}
	workers.Wait()
	if err := failed.Load(); err != nil {
		return *err
	}
	return nil
}
