package definitions

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRatesAsPeopleWriteThem(t *testing.T) {
	for typed, want := range map[string]string{
		"100/1s": "100/1s", "100/s": "100/1s", " 10 / min : 5 ": "10/1m:5", "1/day": "1/1d", "5/90s": "5/90s",
		"3/1.5s": "3/1500ms", "1/1h30m": "1/90m", "2/ms": "2/1ms", "None": "none", "0": "none", "": "none",
	} {
		rate, err := parseRate(typed)
		require.NoError(t, err, typed)
		require.Equal(t, want, rate.Text())
	}
	for _, typed := range []string{
		"100", "/1s", "1/", "0.5/1s", "-1/1s", "1/-1s", "1/25h", "1/1us", "1/1s:0", "1/1s:",
	} {
		_, err := parseRate(typed)
		require.ErrorContains(t, err, "write a ", typed)
	}
}

func FuzzParseRate(f *testing.F) {
	f.Add("10/1m:5")
	f.Fuzz(func(t *testing.T, text string) {
		if rate, err := parseRate(text); err == nil {
			again, err := parseRate(rate.Text())
			require.NoError(t, err)
			require.Equal(t, rate.Text(), again.Text())
		}
	})
}
