package arch

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

// generatedOrNested matches the packages that the map covers by their parent's row.
var generatedOrNested = regexp.MustCompile(`(connect|/surveyv1|/stdlog/internal/saved|/sqs/\w+)$`)

// A package that ARCHITECTURE omits is one that a new maintainer cannot find. test/README.md maps the folder test.
func TestMapNamesEveryPackage(t *testing.T) {
	page, err := os.ReadFile("../../ARCHITECTURE.md")
	require.NoError(t, err)
	for _, p := range list(t) {
		name := strings.TrimPrefix(p.ImportPath, module+"/")
		if !strings.HasPrefix(name, "test/") && !generatedOrNested.MatchString(name) &&
			!strings.Contains(string(page), "`"+name+"`") {
			t.Errorf("ARCHITECTURE.md does not name %s: add a row to its map", name)
		}
	}
}
