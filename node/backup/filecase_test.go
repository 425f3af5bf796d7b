package backup

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestQueuesThatDifferByCase(t *testing.T) {
	twins := tenantsManifest()
	q := &twins.Queues[0]
	q.Name = "Orders"
	q.Partitions[0].File = twins.fileOf(q, 0)
	defer func(real func(string) (bool, error)) { ignoresCase = real }(ignoresCase)

	ignoresCase = func(string) (bool, error) { return true, nil }
	dir := t.TempDir()
	require.ErrorContains(t, twins.write(dir), "acme@Orders.0.stream and acme@orders.0.stream for one file")
	require.NoFileExists(t, filepath.Join(dir, ManifestFile), "the directory is no backup")
	require.NoError(t, tenantsManifest().write(dir), "other names fit any file system")

	ignoresCase = func(string) (bool, error) { return false, nil }
	require.NoError(t, twins.write(t.TempDir()))
}

func TestIgnoresCaseAsksTheFileSystem(t *testing.T) {
	dir := t.TempDir()
	ignores, err := ignoresCase(dir)
	require.NoError(t, err)

	require.NoError(t, os.WriteFile(filepath.Join(dir, "a"), nil, 0o600))
	require.NoError(t, os.WriteFile(filepath.Join(dir, "A"), nil, 0o600))
	files, err := os.ReadDir(dir)
	require.NoError(t, err)
	require.Len(t, files, map[bool]int{true: 1, false: 2}[ignores])
}
