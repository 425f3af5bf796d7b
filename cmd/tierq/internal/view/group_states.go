package view

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// StateColumns names the columns that AddStateColumns appends. The remaining states, IN_FLIGHT and DEAD, are among the
// earlier columns of a group's table, whose order scripts depend on.
var StateColumns = []string{"READY", "IN_BACKOFF", "DELAYED", "BLOCKED"}

// StatesInOrder names the columns of all six message states, in the order in which a terminal shows them. The order
// follows the life of a message.
var StatesInOrder = []string{"READY", "IN_FLIGHT", "IN_BACKOFF", "DELAYED", "BLOCKED", "DEAD"}

// StateCells returns a group's values for StateColumns. The cells are empty if a is nil, which means that the host has
// not reported the group's states.
func StateCells(a *tierqv1.GroupAccount) []any {
	if a == nil {
		return make([]any, len(StateColumns))
	}
	return []any{a.Ready, a.Retrying, a.Delayed, a.Blocked}
}

// AddStateColumns appends the counts of messages by state to a table with one row for each group. On a terminal, the
// columns that the last argument names come first, and the states follow them.
func AddStateColumns(t *cli.Table, groups []*tierqv1.Group, before ...string) {
	t.Columns = append(t.Columns, StateColumns...)
	accounts := make([]*tierqv1.GroupAccount, len(groups))
	for i, g := range groups {
		t.Rows[i], accounts[i] = append(t.Rows[i], StateCells(g.Account)...), g.Account
	}
	AddDispatchColumns(t, accounts)
	t.Terminal = &cli.TerminalView{
		First:   append(before, StatesInOrder...),
		Headers: map[string]string{"RETRYING": "", "IN_BACKOFF": "RETRYING", "WAITING": "RECEIVES"},
	}
}

// AddLossColumns appends the columns EXPIRED and DROPPED to a table with one row for each group. Each column is left
// out if no group has such messages.
func AddLossColumns(t *cli.Table, groups []*tierqv1.Group) {
	cli.AddColumnIfUsed(t, "EXPIRED", groups, func(g *tierqv1.Group) uint64 { return g.Ends.GetExpired() })
	cli.AddColumnIfUsed(t, "DROPPED", groups, func(g *tierqv1.Group) uint64 { return g.Ends.GetDropped() })
}

// AddEndColumns appends what has become of a group's messages to a table of one row. The table has the columns DEAD
// and UNFINISHED already, which complete the sum. Nothing is added if e is nil.
func AddEndColumns(t *cli.Table, e *tierqv1.GroupEnds) {
	if e != nil {
		t.Columns = append(t.Columns, "STORED", "ACKED", "DEAD_MOVED", "EXPIRED", "DROPPED", "REMOVED", "SKIPPED")
		t.Rows[0] = append(t.Rows[0], e.Stored, e.Acked, e.DeadMoved, e.Expired, e.Dropped, e.Removed, e.Skipped)
	}
}

// AddJobColumns appends the columns SUSPECTS, UNHANDLED and UNHANDLED_REASON to a table with one row for each element
// of accounts. Each column is left out if no group has such messages.
func AddJobColumns(t *cli.Table, accounts ...*tierqv1.GroupAccount) {
	cli.AddColumnIfUsed(t, "SUSPECTS", accounts, (*tierqv1.GroupAccount).GetSuspects)
	cli.AddColumnIfUsed(t, "UNHANDLED", accounts, (*tierqv1.GroupAccount).GetUnhandled)
	cli.AddColumnIfUsed(t, "UNHANDLED_REASON", accounts, (*tierqv1.GroupAccount).GetUnhandledReason)
}

// AddDispatchColumns appends the columns THROTTLED and BY_PRIORITY to a table with one row for each element of
// accounts. Each column is left out if no group has such messages.
func AddDispatchColumns(t *cli.Table, accounts []*tierqv1.GroupAccount) {
	cli.AddColumnIfUsed(t, "THROTTLED", accounts, (*tierqv1.GroupAccount).GetThrottled)
	cli.AddColumnIfUsed(t, "BY_PRIORITY", accounts, func(a *tierqv1.GroupAccount) string {
		var counts []string
		for _, priority := range slices.Backward(slices.Sorted(maps.Keys(a.GetByPriority()))) {
			counts = append(counts, fmt.Sprintf("%d:%d", priority, a.ByPriority[priority]))
		}
		return strings.Join(counts, ",")
	})
}
