package queue

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

func TestSpanSetCoversWhatWasAdded(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var s spanSet
		var added []Address
		for _, n := range rapid.SliceOfN(rapid.IntRange(0, 9999), 1, 80).Draw(t, "steps") {
			a := Address(n*7919%10_000 + 1)
			if n%23 == 22 {
				taken := s.take(a)
				require.True(t, taken.empty() || taken.list[taken.n-1].Last <= a)
				require.True(t, s.empty() || s.list[0].First > a)
				added = slices.DeleteFunc(added, func(x Address) bool { return x <= a })
			} else {
				s.add(a, a+Address(n%100))
				added = append(added, a, a+Address(n%100))
			}
			for _, a := range added {
				covers := func(r AddressRange) bool { return r.First <= a && a <= r.Last }
				require.True(t, slices.ContainsFunc(s.spans(), covers))
			}
			var back spanSet
			r := valueReader{b: s.encode(nil)}
			back.decode(&r)
			require.NoError(t, r.done("spans"))
			require.Equal(t, s.spans(), back.spans())
		}
	})
}
