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

// LowerDedupFilterAfter makes dedup filters small and early, for a test that does not run beside others.
func LowerDedupFilterAfter(t *testing.T, n int) {
	before := dedupFilterAfter
	t.Cleanup(func() { dedupFilterAfter = before })
	dedupFilterAfter = n
}

// DedupFilterSpares says whether the filter answers for an id, so that the store is not read.
func (s *QueueStateMachine) DedupFilterSpares(id []byte) bool {
	f := s.dedupFilter
	return !f.mayHave(hashDedup(id))
}

// DedupFilterBytes is the memory of the filter.
func (s *QueueStateMachine) DedupFilterBytes() (n int) {
	for _, b := range []*bloom{s.dedupFilter.whole, s.dedupFilter.next} {
		if b != nil {
			n += 8 * len(b.words)
		}
	}
	return n
}

// UseUpBloomBytes leaves no memory for dedup filters until the returned function is called.
func UseUpBloomBytes() (free func()) {
	bloomBytes.Add(allBloomBytes)
	return func() { bloomBytes.Add(-allBloomBytes) }
}

// MostNearRanges is the longest list of done ranges that a group has in memory below the greatest one.
func (s *QueueStateMachine) MostNearRanges(id GroupID) (most int) {
	for l := range lanes {
		most = max(most, len(s.groups[id].done.near.of(l).list))
	}
	return most
}

// LowerHistoryBounds sets a shard's bytes of histories and its number of moves, for a test that does not run beside
// others.
func LowerHistoryBounds(t *testing.T, bytes, moves uint64) {
	oldBytes, oldMoves := maxShardHistoryBytes, maxMoves
	t.Cleanup(func() { maxShardHistoryBytes, maxMoves = oldBytes, oldMoves })
	maxShardHistoryBytes, maxMoves = bytes, moves
}
