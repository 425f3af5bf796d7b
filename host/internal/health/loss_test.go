package health

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestLossMeter(t *testing.T) {
	var m LossMeter
	var retransmits uint32
	// lose loses one packet after each of the given numbers of packets that pass.
	lose := func(gaps ...int) (everLossy bool) {
		for _, passed := range gaps {
			for range passed {
				m.Take(retransmits)
			}
			retransmits++
			m.Take(retransmits)
			everLossy = everLossy || m.Lossy()
		}
		return everLossy
	}
	require.False(t, m.Unsure())
	require.False(t, lose(0, 12, 12, 12, 12, 12, 12, 12, 12), "less than a tenth is lost")
	require.True(t, m.Unsure())
	require.False(t, lose(100, 6, 13, 26, 53), "a cut, with TCP's pauses of 0.2 s to 1.6 s")
	require.True(t, lose(100, 2, 2, 2))
	require.False(t, m.Unsure(), "the pulses are slow again")
	lose(0, 0, 0, 0, 0, 0)

	for range mostLoss - 1 {
		m.Take(0) // a new connection
	}
	require.True(t, m.Lossy())
	m.Take(0)
	require.False(t, m.Lossy() || m.Unsure())
}
