package message

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/faketime"
)

// Each round fills the window with one batch, which waits for the debt of the batch before.
func TestSendWindowKeepsLinesWithinTheirTimeout(t *testing.T) {
	for _, rate := range []int{5, 100, 1000, 100_000} {
		w, debt := newSendWindow(sendTimeout), time.Duration(0)
		for range 30 {
			batch := w.size
			for range batch {
				w.enter()
			}
			for range batch {
				w.leave(debt)
			}
			debt = time.Duration(batch) * time.Second / time.Duration(rate)
			require.Less(t, debt, sendTimeout/2, "at a rate of %d", rate)
		}
		if rate > maxLinesInFlight {
			require.Equal(t, maxLinesInFlight, w.size)
		}
	}
}

func TestOutlasting(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		began := time.Now()
		longer, release := outlasting(ctx, cancelGrace)
		defer release()
		<-longer.Done()
		require.Equal(t, time.Hour+cancelGrace, time.Since(began))
	})
}
