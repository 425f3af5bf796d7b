package metrics_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/client/internal/outcome"
	"github.com/tierq/tierq/queue/client/metrics"
	"github.com/tierq/tierq/queue/code"
)

// series returns each series as its name and its labels' values: a counter's or gauge's value, or a histogram's sum.
func series(t *testing.T, w *metrics.Worker) map[string]float64 {
	registry := prometheus.NewPedanticRegistry()
	require.NoError(t, registry.Register(w))
	families, err := registry.Gather()
	require.NoError(t, err)
	out := map[string]float64{}
	for _, family := range families {
		for _, m := range family.GetMetric() {
			name := strings.TrimPrefix(family.GetName(), "tierq_worker_")
			for _, label := range m.GetLabel() {
				name += " " + label.GetValue()
			}
			out[name] = m.GetCounter().GetValue() + m.GetGauge().GetValue() + m.GetHistogram().GetSampleSum()
		}
	}
	return out
}

func delivery(kind string) *client.Delivery {
	return &client.Delivery{Queue: "q", Group: "g", Attempt: 1, Published: time.Now().Add(-time.Hour),
		Headers: []client.Header{{Name: "kind", Value: []byte(kind)}}}
}

func returning(err error) client.Handler {
	return func(context.Context, *client.Delivery) error { return err }
}

func TestOutcomes(t *testing.T) {
	stopped, stop := context.WithCancel(t.Context())
	stop()
	for _, c := range []struct {
		ctx     context.Context
		err     error
		outcome string
	}{
		{t.Context(), nil, "ack"}, {stopped, nil, "ack"},
		{t.Context(), errors.New("busy"), "nack"}, {stopped, &client.NackAfter{}, "nack"},
		{t.Context(), fmt.Errorf("wrapped: %w", &client.Reject{}), "reject"},
		{t.Context(), client.ErrRelease, "release"}, {stopped, context.Canceled, "interrupted"},
		{t.Context(), &client.Unhandled{}, "release"}, {t.Context(), client.ErrAbandon, "interrupted"},
		{t.Context(), outcome.ErrStopping, "interrupted"},
	} {
		w := metrics.New("mail")
		assert.Equal(t, c.err, w.Wrap(returning(c.err))(c.ctx, delivery("mail")))
		assert.Equal(t, 1.0, series(t, w)["handled_total g mail "+c.outcome+" q"], c.outcome)
	}
}

func TestRunningEndsWithAPanicToo(t *testing.T) {
	w := metrics.New("mail")
	require.PanicsWithValue(t, "boom", func() {
		_ = w.Wrap(func(context.Context, *client.Delivery) error {
			assert.Equal(t, 1.0, series(t, w)["running g mail q"])
			panic("boom")
		})(t.Context(), delivery("mail"))
	})
	got := series(t, w)
	assert.Zero(t, got["running g mail q"])
	assert.Equal(t, 1.0, got["handled_total g mail nack q"])
	assert.Positive(t, got["duration_seconds g mail q"])
}

func TestOnlyAFirstAttemptHasWaited(t *testing.T) {
	w := metrics.New()
	first, retry, redriven := delivery(""), delivery(""), delivery("")
	retry.Attempt, redriven.Round = 2, 1
	for _, d := range []*client.Delivery{first, retry, redriven} {
		require.NoError(t, w.Wrap(returning(nil))(t.Context(), d))
	}
	assert.InDelta(t, 3600, series(t, w)["waited_seconds g other q"], 600)
}

func TestPublishersAddNoSeries(t *testing.T) {
	w := metrics.New("mail")
	for i := range 1000 {
		require.NoError(t, w.Wrap(returning(nil))(t.Context(), delivery(fmt.Sprint("\xff", i))))
	}
	got := series(t, w)
	assert.Len(t, got, 3+5, "three figures and five outcomes")
	assert.Equal(t, 1000.0, got["handled_total g other ack q"])
}

func TestTheFirstFailureIsAnIncrease(t *testing.T) {
	w := metrics.New("mail")
	require.NoError(t, w.Wrap(returning(nil))(t.Context(), delivery("mail")))
	got := series(t, w)
	for _, name := range []string{"handled_total g mail nack q", "handled_total g mail reject q"} {
		assert.Contains(t, got, name)
		assert.Zero(t, got[name])
	}
}

func TestRefusedSettles(t *testing.T) {
	w := metrics.New()
	w.OnSettled(delivery(""), client.Settled{})
	w.OnSettled(delivery(""), client.Settled{Err: code.New(code.UnknownDelivery, "")})
	assert.Equal(t, map[string]float64{"refused_settles_total UNKNOWN_DELIVERY g q": 1}, series(t, w))
}

func TestNothingIsRegisteredGlobally(t *testing.T) {
	w := metrics.New()
	require.NoError(t, prometheus.Register(w), "the names are free")
	prometheus.Unregister(w)
}
