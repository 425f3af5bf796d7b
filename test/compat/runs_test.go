package compat

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

// TestBackupRunRestoresWhole restores the latest backup in a directory that two runs of `backup run` have written. The
// second run has reused the files of the first, and pruned it. The restore names the tokens that the backup lists.
func TestBackupRunRestoresWhole(t *testing.T) {
	eachRelease(t, fourth, func(t *testing.T, p program) {
		notes := p.restoresWhole(t, "runs.zip", "latest")
		for _, command := range lines(t, p.release.path("tokens.txt")) {
			require.Contains(t, notes, command)
		}
	})
}

// continuesRuns adds a third backup to the release's directory of runs. The fleet must be the one that was saved there.
func (p program) continuesRuns(t *testing.T) {
	dir, _ := unpack(t, p.release.path("runs.zip"))
	old, err := os.Readlink(filepath.Join(dir, "latest"))
	require.NoError(t, err)
	run := p.runBackup(t, dir)
	require.Regexp(t, `-000003$`, run["dir"])
	require.NotEqualValues(t, "0", run["reused"])
	require.NoDirExists(t, filepath.Join(dir, old))
	latest, err := os.Readlink(filepath.Join(dir, "latest"))
	require.NoError(t, err)
	require.Equal(t, run["dir"], filepath.Join(dir, latest))
}

// runBackup runs `backup run` with the release's token of the role backup, and returns the command's row.
func (p program) runBackup(t *testing.T, dir string) map[string]any {
	p.token = lines(t, p.release.path("files/backup.token"))[0]
	rows := decode(t, p.run(t, "backup", "run", dir, "--keep", "1"))
	require.Len(t, rows, 1)
	require.Contains(t, rows[0], "reused")
	return rows[0].(map[string]any)
}
