//go:build linux

package account

import (
	"fmt"
	"testing"
	"time"

	"github.com/tierq/tierq/test/internal/rig"
)

// Progress returns the account's counts as a text for the log.
func Progress(a *Account) string {
	published, done := a.Counts()
	return fmt.Sprintf("%d acknowledged, %d acked", published, done)
}

// AwaitAcknowledged waits until n messages have been acknowledged in all.
func AwaitAcknowledged(t *testing.T, a *Account, n int) {
	t.Helper()
	rig.Eventually(t, 60*time.Second, fmt.Sprintf("%d messages are acknowledged", n), func() error {
		if got, _ := a.Counts(); got < n {
			return fmt.Errorf("%d are", got)
		}
		return nil
	})
}

// AwaitProgress waits until more messages have been acknowledged.
func AwaitProgress(t *testing.T, a *Account, more int) {
	t.Helper()
	got, _ := a.Counts()
	AwaitAcknowledged(t, a, got+more)
}

// AwaitAcks waits until so many more messages were acked.
func AwaitAcks(t *testing.T, a *Account, more int) {
	t.Helper()
	_, before := a.Counts()
	rig.Eventually(t, 60*time.Second, fmt.Sprintf("%d more messages are acked", more), func() error {
		if _, got := a.Counts(); got < before+more {
			return fmt.Errorf("%d are", got-before)
		}
		return nil
	})
}

// AwaitAcksOfAll waits until so many more messages of each account are acked, at the same time.
func AwaitAcksOfAll(t *testing.T, books map[string]*Account, more int) {
	t.Helper()
	before := map[string]int{}
	for name, a := range books {
		_, before[name] = a.Counts()
	}
	rig.Eventually(t, 60*time.Second, fmt.Sprintf("%d more messages of each queue are acked", more), func() error {
		for name, a := range books {
			if _, got := a.Counts(); got < before[name]+more {
				return fmt.Errorf("%s: %d are", name, got-before[name])
			}
		}
		return nil
	})
}
