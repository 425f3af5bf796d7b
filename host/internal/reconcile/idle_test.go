package reconcile

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/internal/coldstart"
)

func TestSoftLimitShrinksAsWakesBecomeFrequent(t *testing.T) {
	for wakeRate, want := range map[float64]int{0: coldstart.SoftLimit, 4: coldstart.SoftLimit, 16: 64, 32: coldstart.MinSoftLimit, 500: coldstart.MinSoftLimit} {
		require.Equal(t, want, softLimitAt(wakeRate))
	}
}
