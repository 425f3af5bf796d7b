package main

import (
	"context"
	"time"
)

// pause waits for d. It returns the cause if ctx ends first.
func pause(ctx context.Context, d time.Duration) error {
	select {
	case <-time.After(d):
		return nil
	case <-ctx.Done():
		return context.Cause(ctx)
	}
}

// await reports whether a condition becomes true within d and before ctx ends.
func await(ctx context.Context, d time.Duration, condition func() bool) bool {
	for deadline := time.Now().Add(d); !condition(); {
		if !time.Now().Before(deadline) || pause(ctx, 5*time.Millisecond) != nil {
			return false
		}
	}
	return true
}

// within reports whether f returns within d. If not, f is left to itself.
func within(d time.Duration, f func()) bool {
	done := make(chan struct{})
	go func() {
		defer close(done)
		f()
	}()
	select {
	case <-done:
		return true
	case <-time.After(d):
		return false
	}
}
