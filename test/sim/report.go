package main

import (
	"bytes"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"
)

// report prints failures as they come, and the totals at the end.
type report struct {
	w io.Writer
	// whole prints every timeline in full.
	whole bool

	runs, failed   int
	simulated, cpu time.Duration
	busiest        uint64
	counts         map[string]int
}

func newReport(w io.Writer, whole bool) *report {
	return &report{w: w, whole: whole, counts: map[string]int{}}
}

// Among many runs, the first shownFailures print the last shownLines of their timelines.
const shownFailures, shownLines, progressEvery = 3, 80, 200

func (t *report) add(r result) {
	t.runs++
	t.simulated, t.cpu = t.simulated+r.Simulated, t.cpu+r.cpu
	t.busiest = max(t.busiest, r.BusiestInstant)
	for name, n := range r.Counts {
		t.counts[name] += n
	}
	if t.whole {
		fmt.Fprintf(t.w, "%s\ntrace %016x\n", r.timeline, r.Trace)
	}
	if r.Failure != "" {
		if t.failed++; !t.whole && t.failed <= shownFailures {
			lines := bytes.Split(r.timeline, []byte("\n"))
			fmt.Fprintf(t.w, "%s\n", bytes.Join(lines[max(0, len(lines)-shownLines):], []byte("\n")))
		}
		fmt.Fprintf(t.w, "FAIL %s\n     repeat with: go run ./test/sim %s\n", firstLine(r.Failure), r.flags())
	}
	if t.runs%progressEvery == 0 {
		fmt.Fprintf(t.w, "%d runs, %d failed\n", t.runs, t.failed)
	}
}

func firstLine(text string) string {
	line, _, _ := strings.Cut(text, "\n")
	return line
}

// finish returns an error if a run has failed.
func (t *report) finish() error {
	if !t.whole {
		for _, name := range slices.Sorted(maps.Keys(t.counts)) {
			fmt.Fprintf(t.w, "%10d  %s\n", t.counts[name], name)
		}
		fmt.Fprintf(t.w, "%10d  steps at the busiest instant\n", t.busiest)
	}
	fmt.Fprintf(t.w, "%d runs, %d failed; %v simulated in %v of CPU\n", t.runs, t.failed,
		t.simulated.Round(time.Second), t.cpu.Round(100*time.Millisecond))
	if t.failed > 0 {
		return fmt.Errorf("%d of %d runs have failed", t.failed, t.runs)
	}
	return nil
}
