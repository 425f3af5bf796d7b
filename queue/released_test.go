package queue_test

import (
	"crypto/sha256"
	"encoding/hex"
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/queuetest"
)

// TestLevelFourAppliesAsReleased: replicas of two versions share a shard during an upgrade, so every result and every
// stored byte of level 4 must stay as released. The sum is what this test computes at commit a5e6d50. After a change
// of the randomizer, run the test there with that randomizer.
func TestLevelFourAppliesAsReleased(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	require.Equal(t, "77b67a5a7608f2dcfff82d411a36b105b1fde48e291bd985de739eb96bfd14ec", sumOfRandomRuns(t, 0))
}

// TestLevelSixAppliesAsReleased is the same for commit 6165a98.
func TestLevelSixAppliesAsReleased(t *testing.T) {
	t.Parallel()
	needsManyMessages(t)
	require.Equal(t, "612762cc39676b17a019942cc1a2c96c72ae9cc9756fcbe0542385c52c41e930",
		sumOfRandomRuns(t, queue.LevelDispatch))
}

// sumOfRandomRuns hashes every result and state of random commands at a format level; 0 is a new shard's.
func sumOfRandomRuns(t *testing.T, level uint32) string {
	sum := sha256.New()
	for seed, o := range []queue.QueueOptions{
		{}, {TTLMs: 3000}, {Mode: queue.ModeLog, RetainMs: 5000}, {Overflow: queue.OverflowDropOldest, MaxMessages: 50},
	} {
		m := queuetest.New(t)
		o.EnsureDefaults()
		m.Do(&queue.Retention{Stamp: t0, Options: &o, FormatLevel: level})
		x := &randomizer{Rand: rand.New(rand.NewPCG(uint64(seed), 4)), m: m, now: t0, small: true, noChores: true}
		for n := range 500 {
			if n%100 == 99 {
				x.now += 5 * queue.Hour
			}
			r := m.Do(x.command())
			_, digest, err := m.Digest()
			require.NoError(t, err)
			sum.Write(queue.EncodeResult(digest[:], &r))
		}
	}
	return hex.EncodeToString(sum.Sum(nil))
}
