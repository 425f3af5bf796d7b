package queue

import (
	"math/rand/v2"
	"testing"

	"github.com/stretchr/testify/require"
)

// gaps and lacks agree with a look at each position.
func TestRangesAgainstPositions(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 1))
	for range 500 {
		lane, set := random.IntN(lanes), addressSet{}
		var list []laneRange
		for a := firstInLane(lane, 0); a < 5*bucketSize; a += Address(random.IntN(3)) * lanes {
			r := laneRange{a, a + Address(random.IntN(100))*lanes}
			for list = append(list, r); a <= r.last; a += lanes {
				set.add(a)
			}
		}
		span := laneRange{firstInLane(lane, Address(random.IntN(2*bucketSize))), Address(random.IntN(7 * bucketSize))}
		var want, got []Address
		for a := span.first; a <= span.last; a += lanes {
			require.Equal(t, covered(list, a), set.has(a))
			if !set.has(a) {
				want = append(want, a)
			}
		}
		for r := range gaps(list, span) {
			for a := r.first; a <= r.last; a += lanes {
				got = append(got, a)
			}
		}
		require.Equal(t, want, got)
		first, some := set.lacks(span)
		require.Equal(t, len(want) > 0, some)
		require.Equal(t, append(want, 0)[0], first)
	}
}
