package main

import (
	"fmt"
	"maps"
	"slices"
	"strings"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

const accountHelp = `Each message that a group still has is in one of six states. The first five add up to UNFINISHED:

    READY      can be received now
    IN_FLIGHT  is leased to a consumer
    RETRYING   waits for its backoff, or for the delay of a release
    DELAYED    was published with a delay, and is not due yet
    BLOCKED    waits for earlier messages with its key, or is further back than the group looks ahead
    DEAD       is a dead letter

Two more columns appear if a group has such messages. THROTTLED counts the READY messages that wait
for a rate limit, a per-key limit or a hold. BY_PRIORITY counts the unfinished messages of each
priority above 0, as in 9:2,1:40.

A pipe and --json use other column names. There, IN_BACKOFF is the state RETRYING above, and
RETRYING counts the messages that were delivered before, including ready ones. WAITING counts the
receive calls that wait for a message; a terminal shows that column as RECEIVES.`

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
			a.complain(fmt.Sprintf("group %s has too many or too large messages to read all their keys: READY and "+
				"BLOCKED are estimates, but their sum is exact", g.Name))
		}
	}
}
