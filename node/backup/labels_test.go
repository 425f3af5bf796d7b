package backup

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func labelledManifest() *Manifest {
	m := goldenManifest()
	m.Version, m.Queues[0].Labels = versionLabels, map[string]string{"b": "<\n>", "a": "é"}
	return m
}

func TestManifestWithLabels(t *testing.T) {
	b, err := labelledManifest().Encode()
	require.NoError(t, err)
	path := filepath.Join("testdata", "manifest.v4.json")
	if *rewrite {
		require.NoError(t, os.WriteFile(path, b, 0o644))
	}
	want, err := os.ReadFile(path)
	require.NoError(t, err)
	require.Equal(t, string(want), string(b), "the format has changed: old backups cannot be read any more")
	m, err := DecodeManifest(want)
	require.NoError(t, err)
	require.Equal(t, labelledManifest().Queues, m.Queues)

	for what, change := range map[string]func(*Manifest){
		"version 1": func(m *Manifest) { m.Version = 1 },
		"version 5": func(m *Manifest) { m.Version = 5 },
		"empty key": func(m *Manifest) { m.Queues[0].Labels[""] = "v" },
	} {
		m := labelledManifest()
		change(m)
		b, err := m.Encode()
		require.NoError(t, err)
		_, err = DecodeManifest(b)
		require.ErrorIs(t, err, ErrCorrupt, what)
	}
}
