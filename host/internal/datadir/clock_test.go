package datadir

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestClockFile(t *testing.T) {
	dir := t.TempDir()
	require.Zero(t, ReadClock(dir))
	require.NoError(t, WriteClock(dir, 1800000000000))
	require.EqualValues(t, 1800000000000, ReadClock(dir))

	text, err := os.ReadFile(filepath.Join(dir, clockFile))
	require.NoError(t, err)
	require.Equal(t, "1 1800000000000 6138b111\n", string(text))
	for i := range text {
		text[i] ^= 1
		require.Zero(t, decodeClock(string(text)), "byte %d is damaged", i)
		text[i] ^= 1
	}
}

func FuzzDecodeClock(f *testing.F) {
	f.Add(encodeClock(1800000000000))
	f.Fuzz(func(t *testing.T, text string) {
		if unixMs := decodeClock(text); unixMs != 0 {
			require.Equal(t, text, encodeClock(unixMs))
		}
	})
}
