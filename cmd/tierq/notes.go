package main

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/internal/advice"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

// noteWaits returns a client.Options.OnPublishRefused that says on stderr why a send waits, once for each reason. It
// leaves out refusals that pass by themselves, such as those of an election.
func noteWaits(a *cli.App, timeout time.Duration) func(string, *code.Error) {
	var said sync.Map
	return func(_ string, e *code.Error) {
		switch e.Code {
		case code.QueueFull, code.QuotaExceeded, code.StorageHighWatermark, code.InSyncNotEnough:
			if _, again := said.LoadOrStore(e.Code, true); !again {
				a.Note(fmt.Sprintf("waiting up to %v (--timeout): %s", timeout, cli.ErrorLine(e)))
			}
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
