//go:build linux

package rig

import (
	"errors"
	"testing"
	"time"
)

// Bounds of what a healthy fleet needs on a slow machine.
const (
	ReadyWithin = 60 * time.Second
	StopWithin  = 30 * time.Second
)

// pollEvery is how often a state that only an outside view shows is looked at.
const pollEvery = 20 * time.Millisecond

// ErrNotYet is the error of a condition that has nothing more to tell.
var ErrNotYet = errors.New("not yet")

// Eventually waits until cond returns nil, and fails the test when that takes longer than within.
func Eventually(t *testing.T, within time.Duration, what string, cond func() error) {
	t.Helper()
	if err := Poll(within, cond); err != nil {
		t.Fatalf("%s: not within %v: %v", what, within, err)
	}
}

// Poll returns nil as soon as cond does, else its last error when within has passed.
func Poll(within time.Duration, cond func() error) error {
	deadline := time.NewTimer(within)
	defer deadline.Stop()
	tick := time.NewTicker(pollEvery)
	defer tick.Stop()
	for {
		err := cond()
		if err == nil {
			return nil
		}
		select {
		case <-tick.C:
		case <-deadline.C:
			return err
		}
	}
}

// Sparingly wraps a condition that is costly to check, such as one that runs a command. Each check after the first
// waits for a quarter of the time since the first, but for half a second at most. Without that pause a long wait would
// keep a core busy, and slow down the hosts that it waits for.
func Sparingly(cond func() error) func() error {
	var first time.Time
	return func() error {
		if first.IsZero() {
			first = time.Now()
		} else {
			<-time.After(min(time.Since(first)/4, 500*time.Millisecond))
		}
		return cond()
	}
}
