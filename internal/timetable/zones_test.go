package timetable

import (
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestTheNewerDatabaseIsChosen(t *testing.T) {
	dirOf := func(version string) string {
		dir := t.TempDir()
		require.NoError(t, os.WriteFile(filepath.Join(dir, "tzdata.zi"), []byte("# version "+version+"\n"), 0o600))
		return dir
	}
	own, older, newer, empty := Database{builtIn().Comment, builtInSource}, dirOf("2025b"), dirOf("2999a"), t.TempDir()
	require.Equal(t, own, chooseDatabase("", older))
	require.Equal(t, own, chooseDatabase(filepath.Join(empty, "absent"), empty))
	require.Equal(t, Database{"2999a", newer}, chooseDatabase("", newer))
	require.Equal(t, Database{"2025b", older}, chooseDatabase(older, newer))
	require.Equal(t, Database{"unknown", empty}, chooseDatabase(empty, newer))
}

func TestTheBuiltInDatabase(t *testing.T) {
	own := Database{Source: builtInSource}
	for _, file := range builtIn().File {
		_, err := own.load(file.Name)
		require.NoError(t, err)
	}
	vancouver, err := own.load("America/Vancouver")
	require.NoError(t, err)
	require.Equal(t, 16, time.Date(2027, 1, 15, 9, 0, 0, 0, vancouver).UTC().Hour(), "the rule of 2026")
}

func TestAgeOfADatabase(t *testing.T) {
	now := time.Date(2027, 1, 3, 0, 0, 0, 0, time.UTC)
	for version, old := range map[string]bool{"2025c": true, "2026a": false, "unknown": false} {
		require.Equal(t, old, Database{Version: version}.IsOld(now), version)
	}
}
