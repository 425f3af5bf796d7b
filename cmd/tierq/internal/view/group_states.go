package view

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// StateColumns are the states that the frozen columns of a group lack.
var StateColumns = []string{"READY", "IN_BACKOFF", "DELAYED", "BLOCKED"}

// StatesInOrder are the columns of an account in the order of a message's life.
var StatesInOrder = []string{"READY", "IN_FLIGHT", "IN_BACKOFF", "DELAYED", "BLOCKED", "DEAD"}

// StateCells are empty if the host has told no account.
func StateCells(a *tierqv1.GroupAccount) []any {
	if a == nil {
		return make([]any, len(StateColumns))
	}
	return []any{a.Ready, a.Retrying, a.Delayed, a.Blocked}
}

// AddStateColumns completes a table that has a row for each of the groups. On a terminal the states follow the columns
// that before names.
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

// AddDispatchColumns adds the columns THROTTLED and BY_PRIORITY to a table with a row for each account.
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
