package advised

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// Table is the file that says what runs each site, relative to SourceRoot.
const Table = "test/drill/testdata/advice.txt"

// A row of the table may have one of these texts in place of a situation.
const (
	ByConsole = "TestConsoleActions"
	ByTenant  = "TestConsoleTokens"
	NotRun    = "not run: "
	NoAdvice  = "no advice: "
)

// ReadTable returns the situation or the reason that the table gives for each site.
func ReadTable(t *testing.T) map[string]string {
	t.Helper()
	raw, err := os.ReadFile(filepath.Join(SourceRoot, Table))
	require.NoError(t, err)
	rows, how := map[string]string{}, ""
	for line := range strings.Lines(string(raw)) {
		switch text := strings.TrimSpace(line); {
		case text == "" || text[0] == '#':
		case line[0] != '\t':
			how = text
		default:
			require.NotContains(t, rows, text, "a site has one row")
			rows[text] = how
		}
	}
	return rows
}
