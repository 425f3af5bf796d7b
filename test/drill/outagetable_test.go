//go:build linux

package drill

import (
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/tierq/tierq/test/internal/rig"
)

// outageStory is a part of testdata/outage.txt, which explains the form.
type outageStory struct {
	name string
	rows []*outageRow
}

type outageRow struct {
	line  string
	notes map[string]string // by their first word
}

func readOutageTable(t *testing.T) (stories []*outageStory) {
	t.Helper()
	raw, err := os.ReadFile("testdata/outage.txt")
	require.NoError(t, err)
	var story *outageStory
	for line := range strings.Lines(string(raw)) {
		word, rest, _ := strings.Cut(strings.TrimSpace(line), " ")
		switch word {
		case "", "#":
		case "story":
			story = &outageStory{name: rest}
			stories = append(stories, story)
		case "tierq", "call", "http", "sqs":
			story.rows = append(story.rows, &outageRow{strings.TrimSpace(line), map[string]string{}})
		case "calls", "shows", "names", "or", "refused":
			story.rows[len(story.rows)-1].notes[word] = rest
		case "cold":
			if rig.Flags.Cooling {
				story.rows[len(story.rows)-1].notes["shows"] = rest
			}
		default:
			t.Fatalf("testdata/outage.txt: unknown line %q", line)
		}
	}
	return stories
}

// withoutAFleet are the commands that call no running host.
var withoutAFleet = []string{
	"completion", "config check", "dev", "errors", "serve", "shard recover", "snapshot describe", "snapshot list",
	"init", "init add", "init renew", "snapshot prune", "snapshot verify", "token generate", "version", "wal",
	"witness",
}

// TestOutageTableIsComplete: each command, procedure, route of plain HTTP and action of SQS has a row.
func TestOutageTableIsComplete(t *testing.T) {
	var rows strings.Builder
	for _, story := range readOutageTable(t) {
		for _, row := range story.rows {
			rows.WriteString(row.line + " \ncalls " + row.notes["calls"] + " \n")
		}
	}
	needs := func(pattern string) {
		if !regexp.MustCompile("(?m)^" + pattern).MatchString(rows.String()) {
			t.Errorf("testdata/outage.txt has no row for %s", pattern)
		}
	}

	commands := namesIn(t, "../../docs/reference/cli.md", `(?m)^## tierq (.+)$`)
	for _, name := range commands {
		parent := slices.ContainsFunc(commands, func(c string) bool { return strings.HasPrefix(c, name+" ") })
		first, _, _ := strings.Cut(name, " ")
		if !parent && !slices.Contains(withoutAFleet, name) && !slices.Contains(withoutAFleet, first) {
			needs("tierq " + name + " ")
		}
	}
	for _, route := range namesIn(t, "../../docs/reference/openapi.yaml", `(?m)^  /v1/queues/\{queue\}/(\w+):`) {
		needs(`http \S+/` + route + `\b`)
	}
	for _, action := range namesIn(t, "../../node/internal/sqs/actions.go", `"(\w+)": +\{serve:`) {
		needs("sqs " + action + " ")
	}
	procedures := 0
	protoregistry.GlobalFiles.RangeFilesByPackage("tierq.v1", func(file protoreflect.FileDescriptor) bool {
		for i := range file.Services().Len() {
			for methods, m := file.Services().Get(i).Methods(), 0; m < methods.Len(); m++ {
				needs(`(call \w+/|calls.* )` + string(methods.Get(m).Name()) + " ")
				procedures++
			}
		}
		return true
	})
	require.NotZero(t, procedures)
}

// namesIn returns the first group of each match in a file.
func namesIn(t *testing.T, path, pattern string) (names []string) {
	t.Helper()
	raw, err := os.ReadFile(path)
	require.NoError(t, err)
	for _, m := range regexp.MustCompile(pattern).FindAllSubmatch(raw, -1) {
		names = append(names, string(m[1]))
	}
	require.NotEmpty(t, names, path)
	return names
}
