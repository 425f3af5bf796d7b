package main

import (
	"encoding/json"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestMedian(t *testing.T) {
	failed := outcome{err: errRefused}
	a := outcome{figures: figures{rate: 1, p50: 5, p99: 30, serverCPU: 7, loadCPU: 1}}
	b := outcome{figures: figures{rate: 2, p50: 6, p99: 10, serverCPU: 9, loadCPU: 3}}
	c := outcome{figures: figures{rate: 3, p50: 4, p99: 20, serverCPU: 8, loadCPU: 2}}
	worse := figures{rate: 2, p50: 6, p99: 20, serverCPU: 9, loadCPU: 3}
	for name, test := range map[string]struct {
		rounds []outcome
		want   figures
	}{
		"each figure on its own": {[]outcome{c, a, b}, figures{rate: 2, p50: 5, p99: 20, serverCPU: 8, loadCPU: 2}},
		"a failure is the worst": {[]outcome{b, failed, c}, worse},
		"the worse of two":       {[]outcome{b, c}, worse},
		"most have failed":       {rounds: []outcome{failed, a, failed}},
		"no round":               {},
	} {
		got, ok := median(test.rounds)
		require.Equal(t, test.want, got, name)
		require.Equal(t, test.want != figures{}, ok, name)
	}
}

func TestPercentiles(t *testing.T) {
	var took []time.Duration
	for i := range 200 {
		took = append(took, time.Duration(200-i))
	}
	p50, p99 := percentiles(took)
	require.Equal(t, []time.Duration{100, 198}, []time.Duration{p50, p99})
}

func TestCountsAreForOneMessage(t *testing.T) {
	page := []byte("# HELP a_total x\na_total 1.5e+03\na_total_more 7\na_total{b=\"c\"} 9\n")
	require.Equal(t, 1500.0, sumOf(page, "a_total"))
	c := counts{raftMessages: 900, switches: 7500, allocatedBytes: 5e6, writtenBytes: 3e5}
	c = c.since(counts{raftMessages: 100}, 100)
	require.Equal(t, "8; –; 75; 50,000; 3,000", c.String())
	require.Equal(t, "0.011; 10; 100; –; –", counts{raftMessages: 0.0112, fsyncs: 9.97, switches: 99.7}.String())
}

func TestPausesAreNamed(t *testing.T) {
	took := make([]time.Duration, 3000)
	require.Empty(t, pauses(took, trial{rate: 1000}))
	took[100], took[2000], took[2100], took[2200] = time.Second, 2*bound, 2*bound, 3*bound
	require.Equal(t, "late stretches: 2, the longest: 2.0 to 2.2 s (395.4 ms), 0.1 to 0.1 s (1.0 s)",
		pauses(took, trial{rate: 1000}))
}

func TestOutcomesPassBetweenBuilds(t *testing.T) {
	sent := turnResults{Version: "1", Outcomes: []outcome{{err: errRefused}, {figures: figures{
		rate: 1, p50: 2, p99: 3, worst: 4, cores: 5, peakBytes: 6, serverCPU: 7, loadCPU: 8,
		counts: counts{9, 10, 11, 12, 13}, note: "late",
	}}}}
	data, err := json.Marshal(sent)
	require.NoError(t, err)
	var got turnResults
	require.NoError(t, json.Unmarshal(data, &got))
	require.Equal(t, sent, got)
}
