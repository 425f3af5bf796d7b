package server

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestJoinTokenIsReadFromItsFile(t *testing.T) {
	issued := "tierq-join-1-" + strings.Repeat("00", 32)
	file := filepath.Join(t.TempDir(), "join.token")
	require.NoError(t, os.WriteFile(file, []byte(issued+"\n"), 0o600))
	token, err := joinToken("", file)
	require.NoError(t, err)
	require.Equal(t, issued, token)
}
