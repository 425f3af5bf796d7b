package api

import (
	"context"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/faketime"
)

func TestStreamOfASilentConsumerPolls(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		var w answerWatch
		next := func() (pause, wait time.Duration) {
			began := time.Now()
			wait = w.nextWait(t.Context(), time.Minute)
			return time.Since(began), wait
		}
		expect := func(pause, wait time.Duration, why string) {
			t.Helper()
			gotPause, gotWait := next()
			require.Equal(t, []time.Duration{pause, wait}, []time.Duration{gotPause, gotWait}, why)
		}
		expect(0, time.Minute, "an idle consumer owes no answer")
		w.sent(10 * time.Second)
		expect(0, 9*time.Second, "the wait ends before the lease")
		<-time.After(9 * time.Second)
		w.sent(10 * time.Second)
		expect(silentPoll, 0, "a further message gives no more time")
		time.AfterFunc(time.Millisecond, w.heard)
		expect(time.Millisecond, time.Minute, "any request ends the pause")
		expect(0, time.Minute, "and the polling")
	})
}

func TestAStreamDoesNotSpinInTheLastMillisecond(t *testing.T) {
	w := answerWatch{due: time.Now().Add(time.Millisecond - 1)}
	ctx, cancel := context.WithCancel(t.Context())
	cancel() // This ends the pause.
	require.Zero(t, w.nextWait(ctx, time.Minute))
}
