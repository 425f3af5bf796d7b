package datadir

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/catalog"
)

// Every earlier release refuses a directory whose version is not 1.
func TestDirectoryWithReferencesHasItsOwnVersion(t *testing.T) {
	dir := t.TempDir()
	var first, second Identity
	require.NoError(t, first.Open(dir, 1, catalog.HostFull))
	require.False(t, first.AllowsReferences())
	require.NoError(t, first.AllowReferences())
	require.NoError(t, first.SetFleet("fleet", nil))
	text, err := os.ReadFile(filepath.Join(dir, IdentityFile))
	require.NoError(t, err)
	require.Contains(t, string(text), `"Version": 2,`)

	require.NoError(t, second.Open(dir, 1, catalog.HostFull))
	require.True(t, second.AllowsReferences())
	require.Equal(t, first.Incarnation(), second.Incarnation())
}
