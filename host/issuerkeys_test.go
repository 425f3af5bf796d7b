package host

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestAFailedWriteLeavesNoOldIssuerKeys(t *testing.T) {
	f := IssuerFile{filepath.Join(t.TempDir(), "issuers.json")}
	require.NoError(t, f.Replace(nil))
	require.NoError(t, f.Replace([]byte("old")))
	content, err := f.Read()
	require.NoError(t, err)
	require.Equal(t, "old", string(content))

	require.NoError(t, os.Mkdir(f.path+".next", 0o700))
	require.Error(t, f.Replace([]byte("new")))
	content, err = f.Read()
	require.NoError(t, err)
	require.Nil(t, content)
}
