// Package outcome is what the program of one simulation tells its runner.
package outcome

import "time"

// Prefix begins the last line of the program's output. An Outcome in JSON follows.
const Prefix = "outcome: "

// Spin begins the line with which the program ends, without an Outcome, if its time stands still. Stacks follow.
const Spin = "rest: a loop without a pause stops the time"

// Outcome is the result of one run.
type Outcome struct {
	// Failure names the check that has failed, and is empty if all have passed.
	Failure string
	// Trace is equal for equal runs.
	Trace     uint64
	Simulated time.Duration
	// BusiestInstant is the most steps that the run has made without a move of the time.
	BusiestInstant uint64
	// SweptSyncs is the number of fsyncs in the operation of a sweep.
	SweptSyncs int
	// Counts holds the run's totals, faults, operations and logged events by name.
	Counts map[string]int
}
