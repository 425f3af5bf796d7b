package queue

import (
	"cmp"
	"context"
	"slices"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

const queueUsageHelp = `Show how much each queue stores, the largest first. An operator sees the queues of all tenants,
unless --tenant names one.

BYTES counts the bodies, keys and headers on one replica, including dead letters. BACKLOG counts the
unfinished messages of the group that is furthest behind. WITH_DELAY counts the messages that were
published with a delay, whether or not they are due. A pipe and --json call these two columns
WAITING and DELAYED.

The numbers are a few seconds old, and are available even without a leader. A queue shows "-" if no
replica of one of its partitions reports.`

// usagePage is the largest page size that ListQueueStats accepts.
const usagePage = 200

func queueUsage(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "usage",
		Short: "show how much each queue stores, the largest first",
		Long:  queueUsageHelp,
		RunE: a.ClientRunE(func(ctx context.Context, c *client.Client, _ []string) error {
			var queues []*tierqv1.QueueStats
			req := &tierqv1.ListQueueStatsRequest{AllTenants: a.Tenant == "", Sort: "name", Limit: usagePage}
			for more := true; more; req.Offset += usagePage {
				page, err := c.ListQueueStats(ctx, req)
				if err != nil {
					return err
				}
				queues, more = append(queues, page.Queues...), len(page.Queues) == usagePage
			}
			return a.Print(usageTable(queues))
		}),
	}
}

// usageTable returns the table of `tierq queue usage`, with the largest queue first. queues must be sorted by name, so
// that duplicates are adjacent and can be dropped. A duplicate occurs if a queue is created between the reads of two
// pages.
func usageTable(queues []*tierqv1.QueueStats) *cli.Table {
	queues = slices.CompactFunc(queues, func(a, b *tierqv1.QueueStats) bool {
		return a.Tenant == b.Tenant && a.Name == b.Name
	})
	slices.SortStableFunc(queues, func(a, b *tierqv1.QueueStats) int {
		return cmp.Compare(b.Load.GetBytes(), a.Load.GetBytes())
	})
	t := cli.NewTable("TENANT", "QUEUE", "BYTES", "MESSAGES", "WAITING", "DELAYED", "DEAD", "GROUPS")
	t.Terminal = &cli.TerminalView{Headers: map[string]string{"WAITING": "BACKLOG", "DELAYED": "WITH_DELAY"}}
	for _, q := range queues {
		if l := q.Load; l != nil {
			t.AddRow(q.Tenant, q.Name, l.Bytes, l.Messages, l.Waiting, l.Delayed, l.Dead, l.Groups)
		} else {
			t.AddRow(q.Tenant, q.Name, nil, nil, nil, nil, nil, nil)
		}
	}
	return t
}
