package queue

import "testing"

// LowerMaxNear bounds the done ranges in memory, for a test that does not run beside others.
func LowerMaxNear(t *testing.T, n int) {
	before := maxNear
	t.Cleanup(func() { maxNear = before })
	maxNear = n
}

// LowerMaxMapped makes the steps of mapGone small, for a test that does not run beside others.
func LowerMaxMapped(t *testing.T, n int) {
	before := maxMapped
	t.Cleanup(func() { maxMapped = before })
	maxMapped = n
}

// LowerMaxFinished makes the steps of a collection small, for a test that does not run beside others.
func LowerMaxFinished(t *testing.T, n int) {
	before := maxFinished
	t.Cleanup(func() { maxFinished = before })
	maxFinished = n
}

// LowerMaxSifted makes the steps of a sift small, for a test that does not run beside others.
func LowerMaxSifted(t *testing.T, n int) {
	before := maxSifted
	t.Cleanup(func() { maxSifted = before })
	maxSifted = n
}
