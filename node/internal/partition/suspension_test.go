package partition

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/faketime"
	"github.com/tierq/tierq/queue/home"
)

func TestASuspensionKeepsReceivesWaiting(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		var s suspensions
		ctx, ready := t.Context(), make(chan struct{})
		lease := func(ctx context.Context, _ string, req home.ReceiveRequest) ([]home.Delivery, error) {
			select {
			case <-ready:
				return make([]home.Delivery, 1), nil
			case <-ctx.Done():
				return nil, ctx.Err()
			case <-time.After(req.Wait):
				return nil, nil
			}
		}
		receive := func(group string, wait time.Duration) (got int, took time.Duration) {
			began := time.Now()
			out, err := s.receive(ctx, group, home.ReceiveRequest{Wait: wait}, lease)
			if err != nil {
				t.Error(err)
			}
			return len(out), time.Since(began)
		}
		waited := make(chan []any)
		go func() {
			got, took := receive("g", time.Minute)
			waited <- []any{got, took}
		}()
		synctest.Wait()

		require.NoError(t, s.set(ctx, suspension{"g", 1}, 10*time.Second))
		require.NoError(t, s.set(ctx, suspension{"g", 2}, 3*time.Second))
		close(ready)
		got, took := receive("other", time.Second)
		require.Equal(t, []any{1, time.Duration(0)}, []any{got, took})
		got, took = receive("g", time.Second)
		require.Equal(t, []any{0, time.Second}, []any{got, took})

		require.NoError(t, s.set(ctx, suspension{"g", 1}, 0))
		require.Equal(t, []any{1, 3 * time.Second}, <-waited, "the other suspension runs out by itself")
		require.Empty(t, s.admitted)
		require.Empty(t, s.until)
	})
}
