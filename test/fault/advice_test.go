//go:build linux

package fault

import (
	"maps"
	"os"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

const adviceTable = "testdata/advice.txt"

// What a row of the table says in place of a situation.
const (
	byConsole = "TestConsoleActions"
	notRun    = "not run: "
	noAdvice  = "no advice: "
)

// situation brings some trouble about, and follows the advice that the product gives.
type situation struct {
	name string
	run  func(*advising)
	// staged says that the trouble is in a changed reading of a sound fleet: no test can cause it at will.
	staged bool
}

// readAdviceTable returns what runs each site.
func readAdviceTable(t *testing.T) map[string]string {
	t.Helper()
	raw, err := os.ReadFile(adviceTable)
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

// TestAdviceIsListed fails if the sources advise a command for which the table names no test and no reason.
func TestAdviceIsListed(t *testing.T) {
	rows, found := readAdviceTable(t), map[string]bool{}
	for _, s := range collectSites(t) {
		found[s.String()] = true
		if rows[s.String()] == "" {
			t.Errorf("follow this advice in a situation, and add its row to %s:\n\t%s", adviceTable, s)
		}
	}
	counts := map[string]int{}
	for _, row := range slices.Sorted(maps.Keys(rows)) {
		assert.True(t, found[row], "the sources no longer have %s", row)
		kind := kindOfRow(rows[row])
		assert.NotEmpty(t, kind, "%q is no situation", rows[row])
		counts[kind]++
	}
	for _, s := range readRunbook(t) {
		for _, b := range s.blocks {
			kind := "long"
			if slices.ContainsFunc(drills, func(d drill) bool {
				return d.section == s.id && slices.Contains(d.blocks, b.name) && d.kind != rare
			}) {
				kind = "CI"
			}
			for _, c := range b.commands { // TestRunbookForm checks that a drill runs each block.
				if strings.HasPrefix(c.text, "tierq ") {
					counts[kind]++
					counts["drill"]++
				}
			}
		}
	}
	executed := counts["CI"] + counts["long"] + counts["staged"] + counts["long staged"]
	t.Logf("%d advices collected, %d of them lines of the runbook's blocks", executed+counts[notRun], counts["drill"])
	t.Logf("%d executed: %d in CI (%d on staged readings), %d by make fault (%d staged); %d not executed", executed,
		counts["CI"]+counts["staged"], counts["staged"], counts["long"]+counts["long staged"], counts["long staged"],
		counts[notRun])
}

func kindOfRow(how string) string {
	lists := map[string][]situation{"CI": dailySituations, "long": slices.Concat(slowSituations, brokenFleets)}
	for kind, list := range lists {
		for _, s := range list {
			switch {
			case s.name != how:
			case s.staged:
				return strings.TrimPrefix(kind+" staged", "CI ")
			default:
				return kind
			}
		}
	}
	for prefix, kind := range map[string]string{byConsole: "CI", notRun: notRun, noAdvice: noAdvice} {
		if strings.HasPrefix(how, prefix) {
			return kind
		}
	}
	return ""
}

// TestAdviceIsExecuted follows the advice for the troubles of a sound fleet, as an operator. Another tenant has a queue
// of the same name, where a command that lacks its tenant would end up.
func TestAdviceIsExecuted(t *testing.T) {
	needsProcesses(t)
	t.Parallel()
	followInOneFleet(t, "shop", dailySituations)
}

// TestFaultAdvice does the same in the default tenant, and adds the advice that takes long or needs a broken fleet.
func TestFaultAdvice(t *testing.T) {
	needsProcesses(t)
	if !*rareDrillsFlag {
		t.Skip("takes minutes: run with -rare-drills, as make fault does")
	}
	t.Run("default", func(t *testing.T) {
		followInOneFleet(t, "default", slices.Concat(dailySituations,
			slowSituations))
	})
	t.Run("shop", func(t *testing.T) { followInOneFleet(t, "shop", slowSituations) })
	all := newAdviceBook(t)
	for _, s := range brokenFleets {
		t.Run(s.name, func(t *testing.T) { all.follow(t, s, nil, "shop") })
	}
}

func followInOneFleet(t *testing.T, tenant string, situations []situation) {
	all := newAdviceBook(t)
	f := newTokenFleet(t)
	first := all.begin(t, tenant)
	first.enter(f)
	first.addBystanders()
	for _, s := range situations {
		t.Run(s.name, func(t *testing.T) { all.follow(t, s, first, tenant) })
	}
	t.Logf("%d advices were executed in tenant %s", all.executed, tenant)
}

// adviceBook has the sites and their rows.
type adviceBook struct {
	sites    []site
	rows     map[string]string
	executed int
}

func newAdviceBook(t *testing.T) *adviceBook {
	return &adviceBook{sites: collectSites(t), rows: readAdviceTable(t)}
}

// follow runs a situation, in the fleet of shared if that is not nil. The situation must follow the advice of all its
// rows, and leave the bystanders as they were.
func (b *adviceBook) follow(t *testing.T, s situation, shared *advising, tenant string) {
	a := b.begin(t, tenant)
	defer func() {
		if t.Failed() || testing.Verbose() {
			t.Log("transcript\n" + a.text.String())
		}
	}()
	if shared != nil {
		a.share(shared)
		defer a.tidy()
	}
	s.run(a)
	a.requireBystanders()
	for row, how := range b.rows {
		if how == s.name {
			assert.True(t, a.followed[row], "the situation has not followed %s", row)
			b.executed++
		}
	}
}

// requirePasted checks that a user of the console has pasted each command that the table leaves to that user.
func requirePasted(t *testing.T, lines []string) {
	t.Helper()
	b := newAdviceBook(t)
	for _, s := range b.sites {
		if b.rows[s.String()] == byConsole {
			assert.True(t, slices.ContainsFunc(lines, s.matches), "nobody has pasted %s", s)
		}
	}
}

func TestSitesAreFound(t *testing.T) {
	sites := sitesIn("f", "n", "it has %d: see `tierq group list %s`, or run `tierq queue grow %[1]s --cancel`")
	require.Equal(t, []site{
		{"f", "n", "tierq group list *", ": see "}, {"f", "n", "tierq queue grow * --cancel", ", or run "},
	}, sites)
	line, ok := sites[1].find("see `tierq queue grow a --cancel`, or run `tierq queue grow --cancel -- -b`")
	require.True(t, ok)
	require.Equal(t, "tierq queue grow --cancel -- -b", line)
	require.False(t, sites[1].matches("tierq queue grow a --partitions 2"))
	require.False(t, site{command: "tierq host list"}.matches("tierq host list --moves"))
}
