package api

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/faketime"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

func TestIdleStreamIsNotSilent(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 59*time.Second)
		defer cancel()
		pushes := 0
		keepAlive(ctx, func(r *tierqv1.ConsumeResponse) error {
			require.NotNil(t, r.GetMessages())
			require.Empty(t, r.GetMessages().GetMessages())
			pushes++
			return nil
		})
		require.Equal(t, 2, pushes)
	})
}
