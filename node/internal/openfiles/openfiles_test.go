package openfiles

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestBudget(t *testing.T) {
	limit := 1024
	b := NewBudget(func() int { return limit })
	b.Reserve("a", 3)
	require.Equal(t, Usage{Limit: 1024, MaxClients: 752, Advised: 2048}, b.Usage())
	b.Reserve("a", 4)
	require.Equal(t, 720, b.Usage().MaxClients, "a host that joins needs connections")
	b.Reserve("b", 4)
	for range 448 {
		require.True(t, b.Take(Clients))
	}
	require.False(t, b.Take(Clients), "the hosts of a process share its limit")
	require.True(t, b.Take(Admin))
	b.Return(Clients)
	require.True(t, b.Take(Clients))
	b.Cancel("b")
	b.Reserve("a", 3)
	for _, row := range [][2]int{{256, 68}, {4096, 3488}, {65536, 63800}} { // as in docs/reference/resources.md
		limit = row[0]
		require.Equal(t, row[1], b.Usage().MaxClients)
	}
}
