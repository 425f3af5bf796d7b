package route

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestTurnsOfShortLivedQueuesAreForgotten(t *testing.T) {
	var r Router
	for queue := range 5 * maxTurns {
		first := r.Turn(queue, 4)
		require.Equal(t, (first+1)%4, r.Turn(queue, 4))
	}
	kept := 0
	for range r.turns.Range {
		kept++
	}
	require.LessOrEqual(t, kept, maxTurns)
}
