package group

import (
	"context"
	"fmt"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/internal/advice"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

// noteEstimates names the groups whose accounts are not exact.
func noteEstimates(a *cli.App, groups []*tierqv1.Group) {
	for _, g := range groups {
		if g.Account.GetEstimated() {
			a.Note(fmt.Sprintf("group %s has too many or too large messages to read all their keys: READY and "+
				"BLOCKED are estimates, but their sum is exact", g.Name))
		}
	}
}

// notePartialGroups says on stderr which groups' sums leave out partitions.
func notePartialGroups(ctx context.Context, a *cli.App, c *client.Client, queue string, groups []*tierqv1.Group) {
	if len(groups) == 0 || len(groups[0].Partitions) == 0 {
		return // one partition
	}
	q, _ := c.LocateQueue(ctx, queue) // The table is of use without the note.
	for _, g := range groups {
		if have, want := len(g.Partitions), len(q.GetPartitions()); have < want {
			a.Note(fmt.Sprintf("group %s is in %d of %d partitions, so its totals leave out the others: complete "+
				"it with %s",
				g.Name, have, want, advice.Command("tierq group create %s %s", queue, g.Name)))
		}
	}
}
