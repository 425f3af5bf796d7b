package main

import (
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
