package api

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/faketime"
	"github.com/tierq/tierq/queue/code"
)

func TestRefusalOfABatchIsHeldBriefly(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		held := func(messages int, retryAfterMs uint32, timeout time.Duration) time.Duration {
			ctx, cancel := context.WithTimeout(t.Context(), timeout)
			defer cancel()
			began := time.Now()
			holdRefusal(ctx, messages, &code.Error{Code: code.RateLimited, RetryAfterMs: retryAfterMs})
			return time.Since(began)
		}
		require.Equal(t, 200*time.Millisecond, held(10_000, 60_000, time.Minute))
		require.Less(t, held(1, 60_000, time.Minute), time.Millisecond)
		require.Equal(t, 5*time.Millisecond, held(10_000, 5, time.Minute))
		require.Equal(t, 50*time.Millisecond, held(10_000, 60_000, 100*time.Millisecond))
	})
}
