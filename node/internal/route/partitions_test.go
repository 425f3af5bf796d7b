package route

import (
	"context"
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/node/internal/apierror"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// A batch of which no part is known to be stored, and one may be, is of unknown outcome: whoever repeats what is told to have no effect
// would store that part twice.
func TestSplitPublishOfUnknownOutcome(t *testing.T) {
	none := &publishPart{request: &tierqv1.PublishRequest{}, places: []int{0}, err: &code.Error{Code: code.NoLeader, Effect: code.EffectNone}}
	maybe := &publishPart{request: &tierqv1.PublishRequest{}, places: []int{1}, err: code.Maybe(code.QuorumLost, nil, "")}
	for _, parts := range [][]*publishPart{{none, maybe}, {maybe, none}} {
		_, err := joinPublish(parts, 2)
		require.Equal(t, tierqv1.Effect_EFFECT_MAYBE, apierror.DetailOf(err).GetEffect())
	}
	_, err := joinPublish([]*publishPart{none, none}, 2)
	require.Equal(t, tierqv1.Effect_EFFECT_NONE, apierror.DetailOf(err).GetEffect())
}

// A walk goes on where it ended, whatever bounds it.
func TestWalk(t *testing.T) {
	const n = 3
	list := [n][]uint64{{1, 4, 9}, {}, {2, 3}}
	for limit := range uint64(7) {
		for page := uint64(1); page < 4; page++ {
			var got []string
			p, a, err := uint32(0), uint64(0), error(nil)
			for range 20 {
				p, a, err = Walk(t.Context(), n, p, a, limit, func(p uint32, from, left uint64) (done, next uint64, err error) {
					for _, x := range list[p] {
						if x < from {
							continue
						}
						if done == page || limit > 0 && done == left {
							return done, x, nil
						}
						got = append(got, fmt.Sprint(p, "/", x))
						done++
					}
					return done, 0, nil
				})
				require.NoError(t, err)
				if a == 0 {
					break
				}
			}
			require.Equal(t, []string{"0/1", "0/4", "0/9", "2/2", "2/3"}, got, "limit %d page %d", limit, page)
		}
	}
	_, _, err := Walk(t.Context(), n, 3, 0, 0, nil)
	require.Error(t, err)
	// An error behind the first partition is left for the next walk.
	p, a, err := Walk(t.Context(), n, 0, 0, 0, func(p uint32, _, _ uint64) (uint64, uint64, error) {
		if p == 1 {
			return 0, 0, context.Canceled
		}
		return 1, 0, nil
	})
	require.NoError(t, err)
	require.Equal(t, []uint64{1, 1}, []uint64{uint64(p), a})
}
