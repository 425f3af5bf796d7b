package group

import (
	"context"
	"fmt"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/internal/advice"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

// noteEstimates prints a note on stderr for each group whose READY and BLOCKED counts are only estimates.
func noteEstimates(a *cli.App, groups []*tierqv1.Group) {
	for _, g := range groups {
		if g.Account.GetEstimated() {
			a.Note(fmt.Sprintf("group %s has too many or too large messages to read all their keys: READY and "+
				"BLOCKED are estimates, but their sum is exact", g.Name))
		}
	}
}

// notePartialGroups prints a note on stderr for each group that exists in only some of the queue's partitions, because
// the totals of such a group leave out the other partitions.
func notePartialGroups(ctx context.Context, a *cli.App, c *client.Client, queue string, groups []*tierqv1.Group) {
	if len(groups) == 0 || len(groups[0].Partitions) == 0 {
		return // The queue has no groups, or only one partition.
	}
	q, _ := c.LocateQueue(ctx, queue) // A failure only means that the note is left out.
	for _, g := range groups {
		if have, want := len(g.Partitions), len(q.GetPartitions()); have < want {
			a.Note(fmt.Sprintf("group %s is in %d of %d partitions, so its totals leave out the others: complete "+
				"it with %s",
				g.Name, have, want, advice.Command("tierq group create %s %s", queue, g.Name)))
		}
	}
}
