package swarm

import (
	"encoding/json"
	"fmt"
	"maps"
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func (f *fleet) evidence() Evidence {
	e, found, err := f.host(1).audit.Evidence(f.t.Context(), theShard)
	require.NoError(f.t, err)
	require.True(f.t, found)
	return e
}

func TestHashesOnTheWire(t *testing.T) {
	inFleet(t, 2, AuditOptions{}, func(f *fleet) {
		for bucket := range uint64(4000) {
			f.publish(theShard, bucket*BucketAddresses+1, 1, "body")
		}
		hashes := func() int {
			all := strings.Join(slices.Concat(slices.Collect(maps.Values(f.wire))...), "")
			return len(regexp.MustCompile(`[0-9a-f]{64}`).FindAllString(all, -1))
		}
		f.check()
		require.Equal(f.t, 1, hashes())
		changed(1234*BucketAddresses+1)(f, 2)
		f.check()
		require.Less(f.t, hashes(), 60)
		require.Len(f.t, f.wire[opPage], 1)
	})
}

func TestDiffFindsExactlyTheDifferingKeys(t *testing.T) {
	t.Parallel()
	for seed := range uint64(3) {
		inFleet(t, 3, AuditOptions{}, func(f *fleet) {
			rng := rand.New(rand.NewPCG(seed, 1))
			var keys []string
			for i := range 2*pageKeys + 100 {
				keys = append(keys, fmt.Sprintf("\x07%05d", i))
			}
			for range 2000 {
				keys = append(keys, message(rng.Uint64()>>rng.IntN(64)))
			}
			for _, key := range keys {
				for _, h := range f.hosts {
					f.set(h.id, key, "same")
				}
			}
			want := map[string]uint64{keys[pageKeys-1+int(seed%3)]: 2, "\x09only": 3}
			for range 12 {
				want[keys[rng.IntN(len(keys))]] = rng.Uint64N(3) + 1
			}
			for _, key := range slices.Sorted(maps.Keys(want)) {
				if f.set(want[key], key, "other"); slices.Contains(keys, key) && rng.IntN(2) == 0 {
					f.change(want[key], func(r *fakeReplica) { delete(r.pairs, key) })
				}
			}
			f.check()
			e := f.evidence()
			var got []string
			for _, d := range e.Differences {
				got = append(got, string(d.Key))
				require.Len(f.t, d.Sides, 3)
				for _, side := range d.Sides {
					value, there := f.replica(side.Host).pairs[string(d.Key)]
					require.Equal(f.t, value, side.Text)
					require.Equal(f.t, !there, side.Missing)
				}
			}
			require.ElementsMatch(f.t, slices.Collect(maps.Keys(want)), got)
			require.Empty(f.t, e.Incomplete)
		})
	}
}

func TestDiffTellsOfAKeyOutsideItsBucket(t *testing.T) {
	inFleet(t, 2, AuditOptions{}, func(f *fleet) {
		f.publish(theShard, BucketAddresses, 1, "body")
		f.set(2, "\x02short", "")
		require.Equal(f.t, VerdictUndecided, f.check().Verdict)
		require.Equal(f.t, "a malformed key of kind 0x02 differs", f.evidence().Incomplete)
	})
}

func TestEvidenceIsBounded(t *testing.T) {
	t.Parallel()
	inFleet(t, 2, AuditOptions{}, func(f *fleet) {
		f.publish(theShard, 1, maxDifferences+1, mebibyte[:4096])
		for address := range uint64(maxDifferences + 1) {
			changed(address+1)(f, 2)
		}
		storedValueBytes := func() (sum int) {
			f.check()
			var e Evidence
			require.NoError(f.t, json.Unmarshal(f.host(2).evidence, &e))
			require.Len(f.t, e.Differences, maxDifferences)
			require.Equal(f.t, errTooMany.Error(), e.Incomplete)
			for _, d := range e.Differences {
				sum += len(d.Sides[0].Value)
			}
			return sum
		}
		require.Equal(f.t, maxValueBytes, storedValueBytes())
		require.Nil(f.t, f.evidence().Differences[0].Sides[0].Value)
		f.locked(func() { f.host(2).lowSpace = true })
		require.Zero(f.t, storedValueBytes())
	})
}
