// Package hands runs functions in the background on reused goroutines.
//
// Deprecated: The package is a detail of TierQ's implementation, and remains only so that existing programs compile.
// Use a go statement and a sync.WaitGroup instead.
package hands

import "github.com/tierq/tierq/internal/workerpool"

// Hands is a pool of goroutines. It starts a goroutine whenever none is idle.
type Hands workerpool.Pool // A type of its own inherits no methods, so a new method of Pool does not become public.

// New returns a pool that has no goroutines yet. The caller must Close it.
func New() *Hands { return (*Hands)(workerpool.New()) }

// Do calls f from another goroutine, and does not wait for it. It is safe for concurrent use.
func (h *Hands) Do(f func()) { (*workerpool.Pool)(h).Do(f) }

// Close waits for all functions to return, and stops the goroutines. It may be called again, but Do must not be called
// during or after it.
func (h *Hands) Close() { (*workerpool.Pool)(h).Close() }
