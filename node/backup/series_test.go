package backup

import (
	"os"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestSeriesOrderIgnoresClocks(t *testing.T) {
	s := series{dir: t.TempDir(), fleet: "0123456789abcdef"}
	for _, name := range []string{"2027-01-02T030405Z-ffffffff-000009", "2027-01-02T030405Z-01234567-000009.copy"} {
		require.NoError(t, os.Mkdir(s.path(name), 0o700))
	}
	require.NoError(t, os.Symlink(".", s.path("2027-01-02T030405Z-01234567-000009")))
	for _, year := range []int{2027, 2099, 1999} {
		members, err := s.members()
		require.NoError(t, err)
		require.NoError(t, os.Mkdir(s.path(s.nextName(members, time.Date(year, 1, 2, 3, 4, 5, 0, time.UTC))), 0o700))
	}
	members, err := s.members()
	require.NoError(t, err)
	require.Equal(t, []member{
		{"1999-01-02T030405Z-01234567-000003", 3}, {"2099-01-02T030405Z-01234567-000002", 2},
		{"2027-01-02T030405Z-01234567-000001", 1},
	}, members)
}

func TestSeriesHasOneWriter(t *testing.T) {
	dir := t.TempDir()
	first, err := lockSeries(dir)
	require.NoError(t, err)
	_, err = lockSeries(dir)
	require.ErrorIs(t, err, ErrRunning)
	require.NoError(t, first.Close())
	second, err := lockSeries(dir)
	require.NoError(t, err)
	require.NoError(t, second.Close())
}
