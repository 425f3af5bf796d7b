// Package ctxtime provides a sleep that a context can interrupt.
package ctxtime

import (
	"context"
	"time"
)

// Sleep waits until d has passed or ctx is done, and then returns ctx.Err(). It returns at once if d is not positive.
// A loop that runs while Sleep returns nil therefore never starts another round after ctx is done.
func Sleep(ctx context.Context, d time.Duration) error {
	if d <= 0 {
		return ctx.Err()
	}
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-ctx.Done():
	}
	return ctx.Err()
}
