package main

import (
	"fmt"
	"io"
	"slices"
	"strings"
	"time"
)

// report is the medians and ratios of a run, as Markdown.
type report struct {
	results
	systems []system
	rows    []row
	// disk is the P50 of an fdatasync.
	disk time.Duration
}

func (r report) write(w io.Writer) {
	fmt.Fprint(w, "\n## Medians of the rounds\n\n")
	for _, s := range r.systems {
		fmt.Fprintf(w, "- %s: %s\n", strings.TrimSpace(s.title+" "+r.versions[s.name]), s.about)
	}
	r.figureTable(w, "messages/s", func(f figures) string { return thousands(f.rate) })
	r.ratioTable(w)
	r.baselineTable(w)
	r.figureTable(w, "P50, P99, worst", func(f figures) string {
		if f.p99 == 0 {
			return none
		}
		return millis(f.p50) + ", " + millis(f.p99) + ", " + millis(f.worst)
	})
	r.figureTable(w, "CPU of a message, µs: servers + load", func(f figures) string {
		return micros(f.serverCPU) + " + " + micros(f.loadCPU)
	})
	r.figureTable(w, "for a message: Raft messages; fsyncs; context switches; bytes allocated; bytes to the disk",
		func(f figures) string { return f.counts.String() })
	r.figureTable(w, "CPU of all servers, peak memory of the largest", figures.usage)
	fmt.Fprintln(w)
	for _, line := range slices.Concat(r.ownRatios(), r.goal(), r.notes()) {
		fmt.Fprintln(w, "-", line)
	}
}

func (r report) median(system string, row row) (figures, bool) {
	return median(r.rounds[cell{system, row}])
}

func (r report) figureTable(w io.Writer, head string, text func(figures) string) {
	r.table(w, head, r.systems, func(s system, row row) string {
		if f, ok := r.median(s.name, row); ok {
			return text(f)
		}
		if len(r.rounds[cell{s.name, row}]) == 0 {
			return "not run"
		}
		return "failed"
	})
}

func (r report) ratioTable(w io.Writer) {
	others := slices.DeleteFunc(slices.Clone(r.systems), func(s system) bool { return s.name == subject })
	if len(others) == 0 || len(others) == len(r.systems) {
		return
	}
	r.table(w, "TierQ's rate against", others, func(s system, row row) string {
		if row.kind == fixedRate || row.kind == idling || row.kind == waking {
			return none // all were offered the same rate
		}
		return r.ratio(cell{subject, row}, cell{s.name, row})
	})
}

// baselineTable sets each row of a feature against its baseline in the same system.
func (r report) baselineTable(w io.Writer) {
	all := r.rows
	r.rows = slices.DeleteFunc(slices.Clone(all), func(row row) bool { _, ok := row.baseline(all); return !ok })
	if len(r.rows) == 0 {
		return
	}
	r.table(w, "rate against plain messages, or against a tenth of the size", r.systems, func(s system, row row) string {
		baseline, _ := row.baseline(all)
		return r.ratio(cell{s.name, row}, cell{s.name, baseline})
	})
}

// ratio divides the median rates of two cells.
func (r report) ratio(a, b cell) string {
	above, okAbove := median(r.rounds[a])
	below, okBelow := median(r.rounds[b])
	if !okAbove || !okBelow {
		return none
	}
	return fmt.Sprintf("%.2f ×", above.rate/below.rate)
}

func (r report) table(w io.Writer, head string, columns []system, text func(system, row) string) {
	fmt.Fprintf(w, "\n| %s |", head)
	for _, s := range columns {
		fmt.Fprintf(w, " %s |", s.title)
	}
	fmt.Fprintf(w, "\n|%s\n", strings.Repeat("---|", 1+len(columns)))
	for _, row := range r.rows {
		fmt.Fprintf(w, "| %s |", row.name)
		for _, s := range columns {
			fmt.Fprintf(w, " %s |", text(s, row))
		}
		fmt.Fprintln(w)
	}
}

// ownRatios sets each system's rows against each other, and against the disk.
func (r report) ownRatios() (lines []string) {
	for _, s := range r.systems {
		var ratios []string
		for _, many := range []row{eightRow, spreadRow} {
			if ratio := r.ratio(cell{s.name, many}, cell{s.name, oneRow}); ratio != none {
				ratios = append(ratios, fmt.Sprintf("%d queues / 1 queue %s", many.queues, ratio))
			}
		}
		if lone, ok := r.median(s.name, loneRow); ok {
			ratios = append(ratios, fmt.Sprintf("lone publish P50 / fdatasync P50 (%s) %.1f ×",
				millis(r.disk), float64(lone.p50)/float64(r.disk)))
		}
		if len(ratios) > 0 {
			lines = append(lines, s.title+": "+strings.Join(ratios, "; "))
		}
	}
	return lines
}

// goal says of each system that has searched whether it reaches goalRate.
func (r report) goal() (lines []string) {
	for c, s := range r.cells {
		if c.row.kind != searching {
			continue
		}
		verdict := "is not reached"
		if f, _ := median(r.rounds[c]); f.rate >= goalRate {
			verdict = "is reached"
		}
		var rates []string
		for _, o := range r.rounds[c] {
			rates = append(rates, thousands(o.rate))
		}
		lines = append(lines, fmt.Sprintf("%s, %s with P99 within %s: %s/s %s (rounds: %s)",
			s.title, c.row.name, millis(bound), thousands(goalRate), verdict, strings.Join(rates, "; ")))
	}
	return lines
}

// notes lists every failure and every note.
func (r report) notes() (lines []string) {
	for c, s := range r.cells {
		for i, o := range r.rounds[c] {
			if o.err != nil {
				o.note = "failed: " + oneLine(o.err)
			}
			if o.note != "" {
				lines = append(lines, fmt.Sprintf("%s, %s, round %d: %s", s.title, c.row.name, i+1, o.note))
			}
		}
	}
	return lines
}

// cells yields the cells that have run, row by row.
func (r report) cells(yield func(cell, system) bool) {
	for _, row := range r.rows {
		for _, s := range r.systems {
			if c := (cell{s.name, row}); len(r.rounds[c]) > 0 && !yield(c, s) {
				return
			}
		}
	}
}
