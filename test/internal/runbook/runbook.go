package runbook

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"gopkg.in/yaml.v3"
)

const (
	root = "../../" // seen from a package directly below test
	// Page is the runbook.
	Page        = root + "docs/operate/runbook.md"
	upgradePage = root + "docs/operate/upgrade.md"
)

// Section is one procedure of the runbook.
type Section struct {
	ID, Title string
	Parts     map[string]string // text by name
	Order     []string
	Blocks    []Block
}

// Block is one fenced block of commands.
type Block struct {
	Part, Name string
	Commands   []Command
}

// Command is one line of a block, and what its comment says to wait for.
type Command struct {
	Text string
	Want Expectation
}

// Parts are the parts of every section, in their order.
var Parts = []string{"Alert", "Meaning", "Automatic response", "What to do", "Verify"}

var (
	anchorLine  = regexp.MustCompile(`^<a id="(rb-\d+)"></a>$`)
	headingLine = regexp.MustCompile(`^## (RB-\d+) (.+)$`)
	partStart   = regexp.MustCompile(`^\*\*([A-Z][a-z ]+)\.?\*\*`)
	fenceStart  = regexp.MustCompile("^```sh( [a-z-]+)?$")
)

// Read parses the runbook, and the procedure with which the upgrade page begins.
func Read(t *testing.T) (all []*Section) {
	t.Helper()
	for _, page := range []string{Page, upgradePage} {
		raw, err := os.ReadFile(page)
		require.NoError(t, err)
		procedures, _, _ := strings.Cut(string(raw), "\n## Stops and starts\n")
		sections, err := Parse(procedures)
		require.NoError(t, err, page)
		require.NotEmpty(t, sections, page)
		all = append(all, sections...)
	}
	return all
}

// Parse returns the sections of a page.
func Parse(text string) ([]*Section, error) {
	var all []*Section
	var s *Section
	var fence *Block
	anchor, part := "", ""
	for i, line := range strings.Split(text, "\n") {
		switch {
		case fence != nil && line == "```":
			s.Blocks = append(s.Blocks, *fence)
			fence = nil
		case fence != nil:
			c, err := ParseCommand(line)
			if err != nil {
				return nil, fmt.Errorf("line %d: %w", i+1, err)
			}
			fence.Commands = append(fence.Commands, c)
		case anchorLine.MatchString(line):
			anchor = anchorLine.FindStringSubmatch(line)[1]
		case strings.HasPrefix(line, "## "):
			m := headingLine.FindStringSubmatch(line)
			if m == nil || strings.ToLower(m[1]) != anchor {
				return nil, fmt.Errorf("line %d: %q is not a section with an anchor of its own before it", i+1, line)
			}
			s, part, anchor = &Section{ID: m[1], Title: m[2], Parts: map[string]string{}}, "", ""
			all = append(all, s)
		case s == nil: // before the first section
		case fenceStart.MatchString(line):
			name := strings.TrimSpace(fenceStart.FindStringSubmatch(line)[1])
			if part == "" || name == "" {
				return nil, fmt.Errorf("line %d: a block of commands needs a name and stands in a part", i+1)
			}
			fence = &Block{Part: part, Name: name}
		case strings.HasPrefix(line, "```"):
			return nil, fmt.Errorf("line %d: %q: what to type is ```sh NAME", i+1, line)
		default:
			if m := partStart.FindStringSubmatch(line); m != nil {
				part = m[1]
				s.Order = append(s.Order, part)
			}
			s.Parts[part] += line + "\n"
		}
	}
	return all, nil
}

// ParseCommand takes a line apart: the command, and the comment behind two blanks.
func ParseCommand(line string) (Command, error) {
	text, comment, found := strings.Cut(line, "  # ")
	c := Command{Text: strings.TrimSpace(text)}
	if c.Text == "" || strings.HasPrefix(c.Text, "#") {
		return c, fmt.Errorf("%q is no command", line)
	}
	if !found {
		return c, nil
	}
	var err error
	c.Want, err = parseExpectation(strings.TrimSpace(comment))
	return c, err
}

// Block returns a block by its name.
func (s *Section) Block(t *testing.T, name string) Block {
	t.Helper()
	i := slices.IndexFunc(s.Blocks, func(b Block) bool { return b.Name == name })
	require.GreaterOrEqual(t, i, 0, "%s has no block %s", s.ID, name)
	return s.Blocks[i]
}

const alertsFile = root + "docs/operate/alerts.yaml"

// Rule is one alert of alerts.yaml.
type Rule struct {
	Alert, Expr, For    string
	Labels, Annotations map[string]string
}

// ReadAlerts returns the alert rules that operators get.
func ReadAlerts(t *testing.T) []Rule {
	t.Helper()
	raw, err := os.ReadFile(alertsFile)
	require.NoError(t, err)
	var file struct{ Groups []struct{ Rules []Rule } }
	require.NoError(t, yaml.Unmarshal(raw, &file))
	var all []Rule
	for _, g := range file.Groups {
		all = append(all, g.Rules...)
	}
	require.NotEmpty(t, all)
	return all
}
