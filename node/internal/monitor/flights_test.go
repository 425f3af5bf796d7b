package monitor

import (
	"context"
	"net/http"
	"net/http/httptest"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/faketime"
	"github.com/tierq/tierq/node/internal/monitor/surveyv1"
	"github.com/tierq/tierq/node/internal/monitor/surveyv1/surveyv1connect"
	"github.com/tierq/tierq/queue/code"
)

func TestCallersShareWorkThatBeganAfterThem(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		f, works := &flights[time.Time]{ctx: t.Context()}, atomic.Int32{}
		work := func() time.Time {
			works.Add(1)
			defer func() { <-time.After(10 * time.Millisecond) }()
			return time.Now()
		}
		var callers sync.WaitGroup
		for range 1000 {
			callers.Go(func() {
				asked := time.Now()
				began, err := f.fresh(t.Context(), 7, 100*time.Millisecond, nil, work)
				assert.NoError(t, err)
				assert.False(t, began.Before(asked))
			})
			<-time.After(time.Millisecond)
		}
		callers.Wait()
		require.EqualValues(t, 11, works.Load())
	})
}

func TestWorkThatHangsHoldsNoCaller(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		open, end := context.WithCancel(t.Context())
		f, works, stuck := &flights[int32]{ctx: open}, atomic.Int32{}, make(chan struct{})
		work := func() int32 { works.Add(1); <-stuck; return 0 }
		for range 3 {
			ctx, cancel := context.WithTimeout(t.Context(), reportTimeout)
			_, err := f.fresh(ctx, allQueues, 0, nil, work)
			cancel()
			require.Contains(t, whyMissing(err), "did not report within")
		}
		end()
		close(stuck)
		f.wait()
		_, err := f.fresh(t.Context(), allQueues, 0, nil, work)
		require.True(t, code.Is(err, code.ShuttingDown), "%v", err)
		require.EqualValues(t, 1, works.Load())
	})
}

func TestAHostWithoutTheServiceIsOlder(t *testing.T) {
	older := httptest.NewServer(http.NewServeMux())
	defer older.Close()
	_, err := surveyv1connect.NewSurveyServiceClient(older.Client(), older.URL).
		Report(t.Context(), connect.NewRequest(&surveyv1.ReportRequest{}))
	require.Contains(t, whyMissing(err), "older version")
}
