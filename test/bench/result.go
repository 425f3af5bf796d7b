package main

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"time"
)

// figures are what a row gave.
type figures struct {
	// rate is in messages a second.
	rate float64
	// p50, p99 and worst run from due to handled in an open loop, and otherwise from a publish to its confirmation.
	// They are 0 in a row that publishes nothing.
	p50, p99, worst time.Duration
	// cores is the CPU of all servers, and peakBytes the resident memory of the largest.
	cores, peakBytes float64
	// serverCPU, loadCPU and counts are for one message.
	serverCPU, loadCPU time.Duration
	counts             counts
	// note is what a reader must know about the figures, if anything.
	note string
}

// outcome is the figures of a row, or the reason why the system could not carry it.
type outcome struct {
	figures
	err error
}

func (o outcome) String() string {
	if o.err != nil {
		return "FAILED: " + oneLine(o.err)
	}
	return strings.TrimSpace(fmt.Sprintf("%s/s  P50 %s  P99 %s  CPU of servers %s, of load %s µs  counts %v  %s  %s",
		thousands(o.rate), millis(o.p50), millis(o.p99), micros(o.serverCPU), micros(o.loadCPU), o.counts, o.usage(),
		o.note))
}

func (f figures) usage() string {
	return fmt.Sprintf("%.2f cores, %.0f MiB", f.cores, f.peakBytes/(1<<20))
}

// time sets the latencies, and sorts took.
func (f *figures) time(took []time.Duration) {
	if f.p50, f.p99 = percentiles(took); len(took) > 0 {
		f.worst = took[len(took)-1]
	}
}

// percentiles sorts took and returns its P50 and P99. At most 1 % of the values are above the P99.
func percentiles(took []time.Duration) (p50, p99 time.Duration) {
	n := len(took)
	if n == 0 {
		return 0, 0
	}
	slices.Sort(took)
	return took[n-1-n/2], took[n-1-n/100]
}

// results are the outcomes of all rounds so far.
type results struct {
	versions map[string]string
	rounds   map[cell][]outcome
}

// cell is one system in one row.
type cell struct {
	system string
	row    row
}

func newResults() results {
	return results{versions: map[string]string{}, rounds: map[cell][]outcome{}}
}

func (r results) add(system string, row row, o outcome) {
	c := cell{system, row}
	r.rounds[c] = append(r.rounds[c], o)
}

// latestRate is the rate of the latest round that has one, or 0.
func (r results) latestRate(system string, row row) float64 {
	for _, o := range slices.Backward(r.rounds[cell{system, row}]) {
		if o.err == nil {
			return o.rate
		}
	}
	return 0
}

// median returns the median of each figure. A failed round counts as the worst, and of two middle rounds the worse one
// counts. ok is false if the median round has failed, or there is none.
func median(rounds []outcome) (f figures, ok bool) {
	good := slices.DeleteFunc(slices.Clone(rounds), func(o outcome) bool { return o.err != nil })
	middle := len(rounds) / 2
	if middle >= len(good) {
		return figures{}, false
	}
	return figures{
		rate:      -nth(good, middle, func(o outcome) float64 { return -o.rate }),
		p50:       nth(good, middle, func(o outcome) time.Duration { return o.p50 }),
		p99:       nth(good, middle, func(o outcome) time.Duration { return o.p99 }),
		worst:     nth(good, middle, func(o outcome) time.Duration { return o.worst }),
		cores:     nth(good, middle, func(o outcome) float64 { return o.cores }),
		peakBytes: nth(good, middle, func(o outcome) float64 { return o.peakBytes }),
		serverCPU: nth(good, middle, func(o outcome) time.Duration { return o.serverCPU }),
		loadCPU:   nth(good, middle, func(o outcome) time.Duration { return o.loadCPU }),
		counts: counts{
			raftMessages:   nth(good, middle, func(o outcome) float64 { return o.counts.raftMessages }),
			fsyncs:         nth(good, middle, func(o outcome) float64 { return o.counts.fsyncs }),
			switches:       nth(good, middle, func(o outcome) float64 { return o.counts.switches }),
			allocatedBytes: nth(good, middle, func(o outcome) float64 { return o.counts.allocatedBytes }),
			writtenBytes:   nth(good, middle, func(o outcome) float64 { return o.counts.writtenBytes }),
		},
	}, true
}

// nth sorts the rounds by a figure, and returns that figure of round n.
func nth[T cmp.Ordered](rounds []outcome, n int, figure func(outcome) T) T {
	slices.SortFunc(rounds, func(a, b outcome) int { return cmp.Compare(figure(a), figure(b)) })
	return figure(rounds[n])
}
