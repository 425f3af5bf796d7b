//go:build linux

package account

import (
	"cmp"
	"fmt"
	"io"
	"slices"
	"strings"
	"sync"
	"testing"
	"text/tabwriter"

	"github.com/tierq/tierq/test/internal/rig"
)

// ledger collects the line of account of every scenario of a run, and what the measurements found.
var ledger struct {
	mu       sync.Mutex
	accounts []accountLine
	measured []string
}

// accountLine is what one scenario's account adds up to.
type accountLine struct {
	t      *testing.T
	name   string
	totals Totals
}

// Note prints a test's line of account, and keeps the line for PrintLedger. A test with several queues has a line for
// each, which part names.
func Note(t *testing.T, part string, s Totals) {
	t.Helper()
	name := strings.TrimPrefix(t.Name(), "TestFault")
	if part != "" {
		name += "/" + part
	}
	line := accountLine{t: t, name: name, totals: s}
	t.Log(line)
	ledger.mu.Lock()
	defer ledger.mu.Unlock()
	ledger.accounts = append(ledger.accounts, line)
}

// NoteGroups is like Note, for a test that looks at its few messages one by one. The counters of each group must hold
// every acknowledged message.
func NoteGroups(t *testing.T, f *rig.Fleet, queue string, s Totals, groups ...string) {
	t.Helper()
	for _, group := range groups {
		s.Lost += Lost(f, queue, group, s.Acknowledged)
	}
	Note(t, "", s)
	if s.Lost != 0 {
		t.Errorf("%d acknowledged messages are lost", s.Lost)
	}
}

// Lost returns how many of the acknowledged messages a group does not know of.
func Lost(f *rig.Fleet, queue, group string, acknowledged int) int {
	f.T.Helper()
	g := f.GroupStatsOf(f.LeaderHost(queue), queue, group)
	if err := g.Balanced(); err != nil {
		f.T.Error(err)
	}
	return max(acknowledged-int(g.Counters.Assigned), 0)
}

// String is the line that `make fault` shows for each scenario.
func (l accountLine) String() string {
	s := l.totals
	return fmt.Sprintf("account %s sent=%d acknowledged=%d delivered=%d duplicates=%d lost=%d (seed %d)", l.name,
		s.Sent, s.Acknowledged, s.Deliveries, s.Duplicates, s.Lost, rig.Flags.Seed)
}

// Measured prints a measured figure, and keeps the line for PrintLedger.
func Measured(t *testing.T, format string, args ...any) {
	t.Helper()
	line := fmt.Sprintf(format, args...)
	t.Log(line)
	ledger.mu.Lock()
	defer ledger.mu.Unlock()
	ledger.measured = append(ledger.measured, line)
}

// PrintLedger writes the table of all accounts of the run, and the measurements.
func PrintLedger(w io.Writer) {
	ledger.mu.Lock()
	defer ledger.mu.Unlock()
	if len(ledger.accounts) > 0 {
		fmt.Fprintf(w, "\nseed %d\n", rig.Flags.Seed)
		tw := tabwriter.NewWriter(w, 0, 0, 2, ' ', tabwriter.AlignRight)
		fmt.Fprintln(tw, "SENT\tACKNOWLEDGED\tDELIVERED\tDUPLICATES\tLOST\tRESULT\t ACCOUNT")
		for _, l := range ledger.accounts {
			result := "ok"
			if l.t.Failed() {
				result = "FAILED"
			}
			s := l.totals
			fmt.Fprintf(tw, "%d\t%d\t%d\t%d\t%d\t%s\t %s\n", s.Sent, s.Acknowledged, s.Deliveries, s.Duplicates, s.Lost,
				result, l.name)
		}
		_ = tw.Flush()
	}
	for _, m := range ledger.measured {
		fmt.Fprintln(w, m)
	}
}

// MiddleRound returns the median of the rounds of a measurement.
func MiddleRound[T cmp.Ordered](rounds []T) T {
	return slices.Sorted(slices.Values(rounds))[len(rounds)/2]
}
