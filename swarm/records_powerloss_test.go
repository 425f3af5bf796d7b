package swarm

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestRecordThatWasNeverSyncedIsNoError(t *testing.T) {
	for text, reported := range map[string]bool{
		"": false, "\x00\x00\x00": false, `{"repl`: false, `{"replica":x}`: true,
	} {
		dir, errors := t.TempDir(), 0
		require.NoError(t, os.WriteFile(filepath.Join(dir, "2.json"), []byte(text), 0o600))
		rs := loadRecords(dir, func(error) { errors++ })
		require.Equal(t, reported, errors > 0, "%q", text)
		require.Equal(t, record{}, rs.get(2))
	}
}
