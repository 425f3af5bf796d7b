package movetask

import (
	"slices"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	_ "github.com/tierq/tierq/test/testseed" // fixes rapid's seed
)

// Letters lie anywhere, and move to the dead-letter queue in any order while they are redriven.
func TestKeyOrderReturnsEachKeyInOrder(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		var k keyOrder
		var inGroup []spot
		want, got, arrived := map[uint64][]uint64{}, map[uint64][]uint64{}, uint64(0)
		for i, key := range rapid.SliceOfN(rapid.Uint64Range(1, 3), 1, 30).Draw(t, "keys") {
			inGroup = append(inGroup, spot{died: place{0, uint64(i + 1)}, key: key})
			want[key] = append(want[key], uint64(i+1))
		}
		export := func(i int) {
			s := inGroup[i]
			if inGroup[i].exporting = true; s.exporting {
				arrived++
				s.exporting, s.moved, inGroup = false, place{0, arrived}, slices.Delete(inGroup, i, i+1)
				k.add([]spot{s})
			}
		}
		for k.at != passEnd || k.leftOut > 0 {
			if k.at == passEnd {
				k.beginPass()
				export(slices.IndexFunc(inGroup, func(s spot) bool { return s.exporting }))
			}
			for n := rapid.IntRange(0, 8).Draw(t, "exports"); n > 0 && len(inGroup) > 0; n-- {
				export(rapid.IntRange(0, len(inGroup)-1).Draw(t, "letter"))
			}
			from, _ := slices.BinarySearchFunc(inGroup, spot{died: k.at}, byDeath)
			page, end := inGroup[from:], passEnd
			if len(page) > 4 {
				page, end = page[:4], page[4].died
			}
			run := k.next(page, end, 3)
			for _, s := range run {
				got[s.key] = append(got[s.key], s.died.address)
			}
			if len(run) > 0 && run[0].isMoved() {
				k.forget(run)
			}
			inGroup = slices.DeleteFunc(inGroup, func(s spot) bool { return slices.Contains(run, s) })
		}
		require.Equal(t, want, got)
	})
}
