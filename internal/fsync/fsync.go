// Package fsync lets the fleet tests skip the frequent fsyncs. On a slow disk, those fsyncs alone could exceed Go's
// time limit for a package's tests. No flag, key or variable of the product skips an fsync.
package fsync

import "sync/atomic"

var skipped atomic.Bool

// Replace skips fsyncs until restore is called. It applies to the whole process, and only package fleettest may call
// it.
func Replace() (restore func()) {
	skipped.Store(true)
	return func() { skipped.Store(false) }
}

// Skipped reports whether a test has called Replace.
func Skipped() bool { return skipped.Load() }

// File is f.Sync, unless a test has called Replace.
func File(f interface{ Sync() error }) error {
	if Skipped() {
		return nil
	}
	return f.Sync()
}
