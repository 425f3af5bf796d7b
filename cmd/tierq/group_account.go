package main

import (
	"fmt"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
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

// noteEstimates names the groups whose accounts are not exact.
func noteEstimates(a *cli.App, groups []*tierqv1.Group) {
	for _, g := range groups {
		if g.Account.GetEstimated() {
			a.Note(fmt.Sprintf("group %s has too many or too large messages to read all their keys: READY and "+
				"BLOCKED are estimates, but their sum is exact", g.Name))
		}
	}
}
