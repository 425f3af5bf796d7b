//go:build linux

package drill

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/test/internal/runbook"
)

// TestRunbookForm: every section of the runbook has its five parts in order, ends in commands that verify it, uses only
// the variables that the page defines, and every one of its blocks is run by a drill. Alerts and sections name each
// other.
func TestRunbookForm(t *testing.T) {
	raw, err := os.ReadFile(runbook.Page)
	require.NoError(t, err)
	defined := map[string]bool{}
	for line := range strings.Lines(string(raw)) {
		if cells := strings.Split(line, "|"); len(cells) == 4 {
			for _, m := range regexp.MustCompile("`([A-Z_]+)`").FindAllStringSubmatch(cells[1], -1) {
				defined[m[1]] = true
			}
		}
	}
	run := map[string]bool{}
	for _, d := range drills {
		for _, name := range d.blocks {
			run[d.section+"/"+name] = true
		}
	}
	alerts := map[string]string{} // anchor by name
	for _, r := range runbook.ReadAlerts(t) {
		_, anchor, _ := strings.Cut(r.Annotations["runbook_url"], "docs/operate/runbook.md#")
		alerts[r.Alert] = anchor
	}
	named := map[string][]string{} // anchors that name an alert
	blocks := 0
	for _, s := range runbook.Read(t) {
		require.Equal(t, runbook.Parts, s.Order, s.ID)
		names := regexp.MustCompile("`(TierQ[A-Za-z]+)`").FindAllStringSubmatch(s.Parts["Alert"], -1)
		for _, m := range names {
			require.Contains(t, alerts, m[1], "%s names an alert that alerts.yaml does not have", s.ID)
			named[m[1]] = append(named[m[1]], strings.ToLower(s.ID))
		}
		if len(names) == 0 {
			require.Contains(t, s.Parts["Alert"], "None", "%s: the part says so where there is no alert", s.ID)
		}
		verified := false
		for _, b := range s.Blocks {
			blocks++
			require.True(t, run[s.ID+"/"+b.Name], "%s: no drill runs block %q", s.ID, b.Name)
			verified = verified || b.Part == "Verify"
			for _, c := range b.Commands {
				variable := regexp.MustCompile(`\$([A-Za-z_]+)`)
				for _, m := range variable.FindAllStringSubmatch(c.Text+" "+c.Want.Text, -1) {
					require.True(t, defined[m[1]], "%s: %s: the page does not define $%s", s.ID, c.Text, m[1])
				}
			}
		}
		require.True(t, verified, "%s: nothing verifies that it is over", s.ID)
	}
	require.Len(t, run, blocks,
		"a drill runs a block that the page does not have, or two blocks of a section have one name")
	for alert, anchor := range alerts {
		require.Contains(t, named[alert], anchor, "%s: the section that it leads to does not name it", alert)
	}
}
