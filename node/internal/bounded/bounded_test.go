package bounded

import (
	"io"
	"testing"
	"testing/synctest"
	"time"

	"github.com/prometheus/client_golang/prometheus"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/faketime"
)

func TestBlockedCheckFailsInTime(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		var g Group
		defer g.Close()
		disk, began := make(chan struct{}), time.Now()
		check := g.Check(func() error { <-disk; return io.EOF })
		require.ErrorIs(t, check(), ErrNoAnswer)
		require.ErrorIs(t, check(), ErrNoAnswer)
		require.Equal(t, checkPatience, time.Since(began), "the second call begins no read")
		close(disk)
		synctest.Wait()
		require.ErrorIs(t, check(), io.EOF)
	})
}

func TestBlockedReadIsGivenUp(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		var g Group
		defer g.Close()
		disk, began, reads := make(chan struct{}), time.Now(), 0
		defer close(disk)
		stalled := func() error {
			if time.Since(began) < time.Second {
				return nil
			}
			return io.EOF
		}
		require.NoError(t, g.Read(func() { reads++ }, stalled))
		require.PanicsWithValue(t, "damage", func() { _ = g.Read(func() { panic("damage") }, stalled) })
		require.ErrorIs(t, g.Read(func() { <-disk }, stalled), io.EOF)
		require.Equal(t, time.Second, time.Since(began))
		require.ErrorIs(t, g.Read(func() { reads++ }, stalled), io.EOF)
		require.Equal(t, 1, reads, "no read begins on a stalled host")
	})
}

var descStep = prometheus.NewDesc("step", "A step.", []string{"name"}, nil)

// steps sends a series, calls between, and sends another series.
type steps struct{ between func() }

func (steps) Describe(ch chan<- *prometheus.Desc) { ch <- descStep }

func (s steps) Collect(ch chan<- prometheus.Metric) {
	ch <- prometheus.MustNewConstMetric(descStep, prometheus.GaugeValue, 1, "first")
	s.between()
	ch <- prometheus.MustNewConstMetric(descStep, prometheus.GaugeValue, 1, "second")
}

func registry(t *testing.T, stuck bool, between func()) *prometheus.Registry {
	g, reg := new(Group), prometheus.NewPedanticRegistry()
	t.Cleanup(g.Close)
	c := g.NewCollector(func() bool { return stuck })
	c.Add("steps", steps{between})
	reg.MustRegister(c)
	return reg
}

// scrape returns each series by its label's value, and how long the scrape took.
func scrape(t *testing.T, reg *prometheus.Registry) (map[string]float64, time.Duration) {
	began, values := time.Now(), map[string]float64{}
	families, err := reg.Gather()
	require.NoError(t, err)
	for _, f := range families {
		for _, m := range f.GetMetric() {
			values[m.GetLabel()[0].GetValue()] = m.GetGauge().GetValue()
		}
	}
	return values, time.Since(began)
}

var whole = map[string]float64{"first": 1, "second": 1, "steps": 0}

func TestBlockedPartIsLeftOut(t *testing.T) {
	for stuck, want := range map[bool]time.Duration{true: stuckPatience, false: patience} {
		faketime.Test(t, func(t *testing.T) {
			disk := make(chan struct{})
			reg := registry(t, stuck, func() { <-disk })
			got, took := scrape(t, reg)
			require.Equal(t, map[string]float64{"first": 1, "steps": 1}, got)
			require.Equal(t, want, took)

			got, took = scrape(t, reg)
			require.Equal(t, map[string]float64{"steps": 1}, got)
			require.Zero(t, took)

			close(disk)
			synctest.Wait()
			got, _ = scrape(t, reg)
			require.Equal(t, whole, got)
		})
	}
}

func TestSlowPartOfASoundHostIsAwaited(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		got, _ := scrape(t, registry(t, false, func() { time.Sleep(3 * time.Second) }))
		require.Equal(t, whole, got)
	})
}

func TestPanicFailsOnlyTheScrape(t *testing.T) {
	_, err := registry(t, false, func() { panic("broken") }).Gather()
	require.ErrorContains(t, err, "broken")
}

func TestPanicFailsOnlyTheCheck(t *testing.T) {
	var g Group
	defer g.Close()
	require.ErrorContains(t, g.Check(func() error { panic("broken") })(), "broken")
}
