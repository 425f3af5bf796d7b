package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

const accountHelp = `A message that a group has not finished is in one of six states.
The first five add up to UNFINISHED:

    READY      a receive may get it now
    IN_FLIGHT  a consumer holds it
    RETRYING   it waits for the end of its backoff, or of the delay of a release
    DELAYED    it waits for the end of its delay
    BLOCKED    it waits for earlier messages of its key, or beyond the look-ahead
    DEAD       it is a dead letter

Two more columns appear if a group has such messages. THROTTLED counts those of READY that wait for a rate, a limit of
their key or a hold. BY_PRIORITY counts the unfinished messages of each priority above 0, as in 9:2,1:40.

In a pipe and in --json the state retrying is IN_BACKOFF. RETRYING there counts the messages that were handed out
before, ready ones too, and WAITING the receives that wait for a message, which a terminal calls RECEIVES.`

// accountColumns are the states that the frozen columns of a group lack.
var accountColumns = []string{"READY", "IN_BACKOFF", "DELAYED", "BLOCKED"}

// statesInOrder are the columns of an account in the order of a message's life.
var statesInOrder = []string{"READY", "IN_FLIGHT", "IN_BACKOFF", "DELAYED", "BLOCKED", "DEAD"}

// accountCells are empty if the host has told no account.
func accountCells(a *tierqv1.GroupAccount) []any {
	if a == nil {
		return make([]any, len(accountColumns))
	}
	return []any{a.Ready, a.Retrying, a.Delayed, a.Blocked}
}

// addAccounts completes a table that has a row for each of the groups. On a terminal the states follow the columns
// that before names.
func addAccounts(t *table, groups []*tierqv1.Group, before ...string) {
	t.columns = append(t.columns, accountColumns...)
	accounts := make([]*tierqv1.GroupAccount, len(groups))
	for i, g := range groups {
		t.rows[i], accounts[i] = append(t.rows[i], accountCells(g.Account)...), g.Account
	}
	addDispatch(t, accounts)
	t.terminal = &terminalView{
		first:   append(before, statesInOrder...),
		headers: map[string]string{"RETRYING": "", "IN_BACKOFF": "RETRYING", "WAITING": "RECEIVES"},
	}
}

// addDispatch adds the columns THROTTLED and BY_PRIORITY to a table with a row for each account.
func addDispatch(t *table, accounts []*tierqv1.GroupAccount) {
	addIfUsed(t, "THROTTLED", accounts, (*tierqv1.GroupAccount).GetThrottled)
	addIfUsed(t, "BY_PRIORITY", accounts, func(a *tierqv1.GroupAccount) string {
		var counts []string
		for _, priority := range slices.Backward(slices.Sorted(maps.Keys(a.GetByPriority()))) {
			counts = append(counts, fmt.Sprintf("%d:%d", priority, a.ByPriority[priority]))
		}
		return strings.Join(counts, ",")
	})
}

// noteEstimates names the groups whose accounts are not exact.
func (a *app) noteEstimates(groups []*tierqv1.Group) {
	for _, g := range groups {
		if g.Account.GetEstimated() {
			a.complain(fmt.Sprintf("the messages of group %s are too large or too many to read all their keys: "+
				"READY and BLOCKED are estimates, and their sum is exact", g.Name))
		}
	}
}
