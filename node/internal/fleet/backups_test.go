package fleet

import (
	"testing"

	"github.com/stretchr/testify/require"
)

func TestBackupAge(t *testing.T) {
	require.EqualValues(t, 10, backupAge(100, 90, 20))
	require.EqualValues(t, 80, backupAge(100, 0, 20), "without a backup")
	require.Zero(t, backupAge(100, 0, 500), "a host that joined with a clock that was ahead")
	require.EqualValues(t, 400, backupAge(100, 500, 20), "a backup that a wrong clock has recorded")
}
