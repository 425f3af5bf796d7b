package main

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestTheLadder(t *testing.T) {
	require.Equal(t, goalRate, rateAt(0))
	for step := bottomStep; step < topStep; step++ {
		require.Equal(t, step, stepOf(float64(rateAt(step))))
		require.InDelta(t, 1.1, float64(rateAt(step+1))/float64(rateAt(step)), 0.035)
	}
}

func TestHighestFromEveryStart(t *testing.T) {
	for want := bottomStep - 1; want <= topStep; want++ {
		for start := bottomStep; start <= topStep; start++ {
			for _, stride := range []int{1, 4} {
				tried := map[int]bool{}
				require.Equal(t, want, highest(start, stride, topStep, func(step int) bool {
					require.False(t, tried[step] || step < bottomStep || step > topStep, step)
					tried[step] = true
					return step <= want
				}))
				require.LessOrEqual(t, len(tried), 14)
			}
		}
	}
}

// carrying is a search of a system that passes probes up to one rate, and confirmations up to another.
func carrying(briefly, long int, tried *[]trial) *search {
	return &search{time: time.Minute, try: func(t trial) (figures, error) {
		*tried = append(*tried, t)
		if t.rate > briefly || t.time == time.Minute && t.rate > long {
			return figures{}, errRefused
		}
		return figures{p99: time.Duration(t.rate)}, nil
	}}
}

func TestALaterRoundBeginsAtTheEarlierResult(t *testing.T) {
	var tried []trial
	f, err := carrying(10_500, 10_500, &tried).run(10_000)
	require.NoError(t, err)
	require.Equal(t, figures{rate: 10_000, p99: 10_000}, f)
	above := trial{11_000, probeTime, 2}
	require.Equal(t, []trial{{10_000, probeTime, 2}, above, above, {10_000, time.Minute, 1}}, tried)
}

func TestOnlyAConfirmedRateCounts(t *testing.T) {
	f, err := carrying(12_000, 5_000, new([]trial)).run(0)
	require.NoError(t, err)
	require.Equal(t, figures{rate: 4_670, p99: 4_670}, f)

	_, err = carrying(12_000, 0, new([]trial)).run(0)
	require.EqualError(t, err, "no rate holds; at 270/s: refused")
}

func TestASearchThatGivesUpKeepsWhatItHasConfirmed(t *testing.T) {
	var tried []trial
	s := carrying(10_000, 7_000, &tried)
	try, confirmed := s.try, false
	s.try = func(t trial) (figures, error) {
		if confirmed {
			return figures{}, giveUp{errRefused}
		}
		f, err := try(t)
		confirmed = err == nil && t.time == time.Minute
		return f, err
	}
	f, err := s.run(10_000)
	require.NoError(t, err)
	require.Equal(t, 6_830.0, f.rate)
	require.Contains(t, f.note, "a higher rate may hold")
}
