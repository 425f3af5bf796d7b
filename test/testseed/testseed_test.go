package testseed

import (
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"
)

func TestVariableReplacesTheFixedSeed(t *testing.T) {
	t.Setenv(variable, "")
	require.Equal(t, []uint64{7, 8}, Several(t, 7, 2))
	t.Setenv(variable, "40")
	require.Equal(t, []uint64{40, 41}, Several(t, 7, 2))
	for _, bad := range []string{"0", "-1", "fresh"} {
		t.Setenv(variable, bad)
		_, err := choose(7)
		require.ErrorContains(t, err, variable)
	}
}

func TestRapidDrawsTheSameTwice(t *testing.T) {
	draws := func() (all []uint64) {
		rapid.Check(t, func(t *rapid.T) { all = append(all, rapid.Uint64().Draw(t, "n")) })
		return all
	}
	first := draws()
	require.NotEmpty(t, first)
	require.Equal(t, first, draws())
}
