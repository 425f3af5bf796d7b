package definitions

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/node/notation"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

func TestTheNotationHasTheBoundsOfARate(t *testing.T) {
	require.Equal(t, queue.MaxRateCount, notation.MaxRateCount)
	require.Equal(t, queue.MaxRatePeriodMs*time.Millisecond, notation.MaxRatePeriod)
}

// FuzzParseRate checks that an export of a rate is read back.
func FuzzParseRate(f *testing.F) {
	for _, seed := range []string{"10/1m:5", "0.5/s", "1/1h30m", "none"} {
		f.Add(seed)
	}
	f.Fuzz(func(t *testing.T, text string) {
		o, config := Find("rate"), &tierqv1.GroupConfig{}
		if want, err := notation.ParseRate(text); err == nil {
			require.NoError(t, o.Set(config, text))
			again, err := notation.ParseRate(o.Text(config))
			require.NoError(t, err)
			require.Equal(t, want, again)
		}
	})
}
