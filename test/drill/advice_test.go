//go:build linux

package drill

import (
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/assert"

	"github.com/tierq/tierq/test/internal/advised"
	"github.com/tierq/tierq/test/internal/rig"
	"github.com/tierq/tierq/test/internal/runbook"
)

// situation brings some trouble about, and follows the advice that the product gives.
type situation struct {
	name string
	run  func(*advising)
	// staged says that the trouble is in a changed reading of a sound fleet: no test can cause it at will.
	staged bool
}

// TestAdviceIsListed fails if the sources advise a command for which the table names no test and no reason.
func TestAdviceIsListed(t *testing.T) {
	rows, found := advised.ReadTable(t), map[string]bool{}
	for _, s := range advised.Sites(t) {
		found[s.String()] = true
		if rows[s.String()] == "" {
			t.Errorf("follow this advice in a situation, and add its row to %s:\n\t%s", advised.Table, s)
		}
	}
	counts := map[string]int{}
	for _, row := range slices.Sorted(maps.Keys(rows)) {
		assert.True(t, found[row], "the sources no longer have %s", row)
		kind := kindOfRow(rows[row])
		assert.NotEmpty(t, kind, "%q is no situation", rows[row])
		counts[kind]++
	}
	for _, s := range runbook.Read(t) {
		for _, b := range s.Blocks {
			kind := "long"
			if slices.ContainsFunc(drills, func(d drill) bool {
				return d.section == s.ID && slices.Contains(d.blocks, b.Name) && d.kind != rare
			}) {
				kind = "CI"
			}
			for _, c := range b.Commands { // TestRunbookForm checks that a drill runs each block.
				if strings.HasPrefix(c.Text, "tierq ") {
					counts[kind]++
					counts["drill"]++
				}
			}
		}
	}
	executed := counts["CI"] + counts["long"] + counts["staged"] + counts["long staged"]
	t.Logf("%d advices collected, %d of them lines of the runbook's blocks", executed+counts[advised.NotRun],
		counts["drill"])
	t.Logf("%d executed: %d in CI (%d on staged readings), %d by make fault (%d staged); %d not executed", executed,
		counts["CI"]+counts["staged"], counts["staged"], counts["long"]+counts["long staged"], counts["long staged"],
		counts[advised.NotRun])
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
	for prefix, kind := range map[string]string{advised.ByConsole: "CI", advised.NotRun: advised.NotRun,
		advised.NoAdvice: advised.NoAdvice, advised.ByTenant: "CI"} {
		if strings.HasPrefix(how, prefix) {
			return kind
		}
	}
	return ""
}

// TestAdviceIsExecuted follows the advice for the troubles of a sound fleet, as an operator. Another tenant has a queue
// of the same name, where a command that lacks its tenant would end up.
func TestAdviceIsExecuted(t *testing.T) {
	rig.NeedsProcesses(t)
	t.Parallel()
	followInOneFleet(t, "shop", dailySituations)
}

// TestFaultAdvice does the same in the default tenant, and adds the advice that takes long or needs a broken fleet.
func TestFaultAdvice(t *testing.T) {
	rig.NeedsProcesses(t)
	if !*rareDrillsFlag {
		t.Skip("takes minutes: run with -rare-drills, as make fault does")
	}
	t.Run("default", func(t *testing.T) {
		followInOneFleet(t, "default", slices.Concat(dailySituations, slowSituations))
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
	sites    []advised.Site
	rows     map[string]string
	executed int
}

func newAdviceBook(t *testing.T) *adviceBook {
	return &adviceBook{sites: advised.Sites(t), rows: advised.ReadTable(t)}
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
