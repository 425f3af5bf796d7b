package docs

import (
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

// makefile is what a caller can name in the Makefile.
type makefile struct {
	targets []string
	runs    map[string]string // the target that runs each long run: fault or measure
}

var longRun = regexp.MustCompile(`(?m)^define (\w+)\.([a-z-]+)$`)

func parseMakefile(text string) makefile {
	m := makefile{targets: captures(`(?m)^([a-z-]+):`, text), runs: map[string]string{}}
	for _, row := range longRun.FindAllStringSubmatch(text, -1) {
		m.runs[row[2]] = row[1]
	}
	return m
}

var goalSyntax = regexp.MustCompile(`^[a-z][a-z-]*$`)

// unknown returns the arguments of a make command that name no target, or no long run of the command's target.
func (m makefile) unknown(arguments string) (words []string) {
	goal := ""
	for word := range strings.FieldsSeq(arguments) {
		name, isName := strings.CutPrefix(word, "NAME=")
		switch {
		case word == "-C":
			return nil // another Makefile
		case isName && goalSyntax.MatchString(name):
			if kind, ok := m.runs[name]; !ok || kind != goal {
				words = append(words, word)
			}
		case goalSyntax.MatchString(word):
			goal = word
			if m.runs[word] == "" && !slices.Contains(m.targets, word) {
				words = append(words, word)
			}
		}
	}
	return words
}

// makeCommands returns the arguments of each make command in a file. They end at the first quote, comment or operator.
func makeCommands(name, text string) []string {
	const arguments = "([^`'\"#;&|<>\\n]*)"
	commands := captures("`make\\s"+arguments, text)
	switch {
	case name == "Makefile":
		return append(commands, captures(`\$\(MAKE\) ([a-z][^;&|\n]*)`, text)...)
	case name == ".ci/run":
		return append(commands, captures(`(?m)^[^#\n]*?\bmake `+arguments, strings.ReplaceAll(text, ";", "\n"))...)
	case path.Dir(name) == ".github/workflows":
		return append(commands, captures(`target: \[(.*)\]`, strings.ReplaceAll(text, ",", ""))...)
	case path.Ext(name) == ".md":
		for _, block := range captures("(?s)```(.*?)```", text) {
			commands = append(commands, captures(`(?m)^(?:\$ )?make `+arguments, block)...)
		}
		return commands
	default:
		return append(commands, captures(`//\tmake `+arguments, text)...)
	}
}

// TestMakeCommandsExist checks the targets and long runs that pages, comments, messages and CI name.
func TestMakeCommandsExist(t *testing.T) {
	tr := readTree(t, repository)
	m := parseMakefile(tr.texts["Makefile"])
	for _, name := range []string{"CONTRIBUTING.md", ".ci/run", ".github/workflows/nightly.yml"} {
		require.NotEmpty(t, makeCommands(name, tr.texts[name]), name)
	}
	for name, text := range tr.texts {
		hasOwnMakefile := path.Dir(name) != "." && tr.has(path.Join(path.Dir(name), "Makefile"))
		if hasOwnMakefile || !strings.Contains(text, "make") {
			continue
		}
		for _, arguments := range makeCommands(name, text) {
			assert.Empty(t, m.unknown(arguments), "%s: the Makefile cannot run `make %s`", name, arguments)
		}
	}
}

// TestLongRunsAreListed checks what the Makefile's rules assume of its table.
func TestLongRunsAreListed(t *testing.T) {
	text := readTree(t, repository).texts["Makefile"]
	m := parseMakefile(text)
	require.NotEmpty(t, m.runs)
	described := captures(`(?m)^## .+\ndefine (?:fault|measure)\.([a-z-]+)$`, text)
	for name := range m.runs {
		assert.Contains(t, described, name, "a row begins with a line of help")
		assert.NotContains(t, m.targets, name, "a target has the name of a long run")
	}
	assert.Len(t, described, len(m.runs), "two rows have the same name")
}

func TestUnknownMakeCommandsAreFound(t *testing.T) {
	m := parseMakefile("lint: ## a\nfault:\nmeasure:\ndefine measure.cold\nendef\n")
	for _, c := range []struct{ file, text, unknown string }{
		{"a.md", "`make lint cold`, `make measure NAME=cold QUEUES=5` and `make fault NAME=…` make sense.", ""},
		{"a.md", "`make lint gone`", "gone"},
		{"a.md", "`make fault NAME=cold`", "NAME=cold"},
		{"a.md", "```\nmake measure NAME=gone # or not\nmake -C sdk other\n```\nmake sure", "NAME=gone"},
		{"a.go", "t.Skip(\"run `make gone`\")", "gone"},
		{"a.go", "//\tmake gone BENCH='-rows short'", "gone"},
		{".ci/run", "# make sure\nstart a bash -c \"make lint; make --old-file=a gone\"", "gone"},
		{".github/workflows/a.yml", "target: [cold, gone]", "gone"},
		{"Makefile", "\t$(MAKE) gone SEED=1", "gone"},
	} {
		var unknown []string
		for _, arguments := range makeCommands(c.file, c.text) {
			unknown = append(unknown, m.unknown(arguments)...)
		}
		assert.Equal(t, c.unknown, strings.Join(unknown, " "), c.text)
	}
}
