package main

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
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
