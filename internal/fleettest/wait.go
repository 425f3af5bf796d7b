package fleettest

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

// Poll calls reached until it returns true or ctx ends. Its pauses grow with the wait, because a fake second is cheap
// only if little happens in it.
func Poll(ctx context.Context, reached func() bool) bool {
	for began := time.Now(); !reached(); {
		select {
		case <-ctx.Done():
			return false
		case <-time.After(min(time.Millisecond+time.Since(began)/50, 100*time.Millisecond)):
		}
	}
	return true
}

// Await waits a minute for a state, and otherwise fails the test with testify's msgAndArgs.
func Await(t testing.TB, reached func() bool, msgAndArgs ...any) {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	if !Poll(ctx, reached) {
		require.FailNow(t, "the state was not reached within a minute", msgAndArgs...)
	}
}
