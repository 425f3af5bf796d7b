package docs

import (
	"io/fs"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// olderVersion matches the words by which a text speaks of an older version, and whose version that is.
var olderVersion = regexp.MustCompile(`(?i)\b(?:(?:first|second|last|old|older|earlier|former|previous) ` +
	`(?:releases?|versions?)|older (?:full )?hosts?|as released|format level \d+)\b(?: of Kubernetes)?`)

// olderVersionsIn lists the places at which a text speaks of an older TierQ. The targets of links do not count.
func olderVersionsIn(text string) (found []string) {
	for _, words := range olderVersion.FindAllString(strings.Join(strings.Fields(text), " "), -1) {
		if !strings.HasSuffix(words, "Kubernetes") {
			found = append(found, words)
		}
	}
	return found
}

// releases returns the short names of the released commits.
func releases(t *testing.T) []string {
	t.Helper()
	list, err := fs.ReadFile(repository, "test/compat/testdata/releases.txt")
	require.NoError(t, err)
	commits := captures(`(?m)^([0-9a-f]{7})`, string(list))
	require.NotEmpty(t, commits)
	return commits
}

// TestManualDescribesOneProduct keeps older versions out of the manual. The generated pages stand for their sources:
// the .proto files, the templates and the commands' help.
func TestManualDescribesOneProduct(t *testing.T) {
	commits := releases(t)
	for name, text := range readTree(t, repository).texts {
		if name == "docs/operate/upgrade.md" || name != "README.md" && !strings.HasPrefix(name, "docs/") {
			continue
		}
		assert.Empty(t, olderVersionsIn(text), "%s speaks of an older version: move that to the upgrade page", name)
		for _, commit := range commits {
			assert.False(t, strings.Contains(text, commit), "%s names the release %s", name, commit)
		}
	}
}

func TestOlderVersionsAreFound(t *testing.T) {
	for text, want := range map[string]int{
		"A host of the first\nrelease ignores it. Older hosts too.": 2,
		"It runs an older version, at format level 4.":              2,
		"Older versions of Kubernetes ignore the pause.":            0,
		"A consumer releases the first message.":                    0,
		"See [the steps](upgrade.md#with-the-first-release).":       0,
	} {
		assert.Len(t, olderVersionsIn(text), want, text)
	}
}

func TestChangelogSaysWhatIsNewInEachRelease(t *testing.T) {
	text, err := fs.ReadFile(repository, "CHANGELOG.md")
	require.NoError(t, err)
	for _, section := range strings.Split(string(text), "\n## ")[1:] {
		title, _, _ := strings.Cut(section, "\n")
		assert.True(t, strings.Contains(section, "\n### New\n\n- "), "%s has no list of what is new", title)
	}
	assert.ElementsMatch(t, releases(t), captures(`(?m)^## .*\(([0-9a-f]{7})\)$`, string(text)))
}
