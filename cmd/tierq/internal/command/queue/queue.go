package queue

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/cmd/tierq/internal/cmdline"
	"github.com/tierq/tierq/cmd/tierq/internal/option"
	"github.com/tierq/tierq/cmd/tierq/internal/view"
	"github.com/tierq/tierq/internal/definitions"
	"github.com/tierq/tierq/node/doctor"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

func queueCommand(a *cli.App) *cobra.Command {
	return cmdline.Parent("queue", "manage queues",
		queueCreate(a), queueList(a), queueDescribe(a), queueDelete(a), queueConfigure(a),
		queueGrow(a), queuePause(a), queueResume(a), queuePurge(a),
		queueUsage(a))
}

func queueCreate(a *cli.App) *cobra.Command {
	var (
		req     tierqv1.CreateQueueRequest
		opts    tierqv1.QueueOptions
		options option.Flags[*tierqv1.QueueOptions]
	)
	c := &cobra.Command{
		Use:   "create NAME",
		Short: "create a queue; safe to repeat",
		Long: "Create a queue. The command is safe to repeat: if the queue exists with the given options, RESULT is\n" +
			"\"existed\".\n\n" +
			"Only the flags that you give are compared with an existing queue. The default values 0, false, none,\n" +
			"reject, available and work count as not given. The command refuses a difference, and shows both\n" +
			"values. Use `tierq queue configure` to change a queue.",
		Args: cli.QueueArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := options.Check(); err != nil {
				return err
			}
			options.Apply(&opts)
			req.Name, req.Options = args[0], &opts
			return a.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				res, err := c.CreateQueue(ctx, &req)
				if err != nil {
					return err
				}
				return a.PrintOne(createdTable(res))
			})
		},
	}
	f := c.Flags()
	f.Uint32Var(&req.Partitions, "partitions", 0,
		"number of partitions, 1 to 64; each has its own leader and its own message order (default 1)")
	f.Uint32Var(&req.Replicas, "replicas", 0,
		"number of full replicas (replication factor): 3, 5, or 2 with one witness; 1 on a single server (default: "+
			"chosen to fit the fleet)")
	f.Uint32Var(&req.Witnesses, "witnesses", 0,
		"number of witnesses, which vote but store no messages: 1 with --replicas 2, otherwise 0")
	options.Register(c)
	return c
}

func createdTable(res *tierqv1.CreateQueueResponse) *cli.Table {
	t := cli.NewTable("QUEUE", "RESULT", "ID", "SHARD", "LEADER", "PARTITIONS")
	result := "existed"
	if res.Created {
		result = "created"
	}
	p := firstPartition(res.Queue)
	t.AddRow(res.Queue.GetName(), result, res.Queue.GetId(), p.GetShard(), p.GetLeaderHost(),
		len(res.Queue.GetPartitions()))
	return t
}

func firstPartition(q *tierqv1.Queue) *tierqv1.Partition {
	if ps := q.GetPartitions(); len(ps) > 0 {
		return ps[0]
	}
	return nil
}

func queueList(a *cli.App) *cobra.Command {
	var selected tierqv1.ListQueuesRequest
	var limit uint32
	var noCounts bool
	c := &cobra.Command{
		Use:   "list",
		Short: "list queues with their message counts",
		Long:  queueListHelp,
		RunE: a.ClientRunE(func(ctx context.Context, c *client.Client, _ []string) error {
			qs, err := listQueues(ctx, a, c, &selected, limit)
			if err != nil {
				return err
			}
			a.NoteStaleCatalog(ctx, c)
			t := cli.NewTable("QUEUE", "ID", "PARTITIONS", "ORDERING", "DURABILITY", "SHARD", "LEADER", "QUORUM")
			for _, q := range qs {
				p := firstPartition(q)
				t.AddRow(q.Name, q.Id, len(q.Partitions), orderingName(q.Options), durabilityName(q.Options),
					p.GetShard(), p.GetLeaderHost(), doctor.QuorumName(p.GetQuorumState()))
			}
			if !noCounts {
				addQueueCounts(t, countQueues(ctx, a, c, qs))
			}
			return a.Print(t)
		}),
	}
	c.Flags().StringVar(&selected.Prefix, "prefix", "", "only queues whose names begin with this text")
	c.Flags().StringVar(&selected.After, "after", "", "only queues whose names sort after this one")
	c.Flags().Uint32Var(&limit, "limit", 0, "maximum number of queues; 0 lists all")
	c.Flags().BoolVar(&selected.SkipCold, "skip-cold", false, "leave out queues whose partitions are all cold (idle)")
	c.Flags().BoolVar(&noCounts, "no-counts", false,
		"leave out the message counts, which are all columns after QUORUM and cost one call per queue")
	return c
}

// listQueues returns up to limit of the queues that r selects, or all of them if limit is 0. If more queues follow, a
// note on stderr says how to continue.
func listQueues(
	ctx context.Context, a *cli.App, c *client.Client, r *tierqv1.ListQueuesRequest, limit uint32,
) (qs []*tierqv1.Queue, _ error) {
	for q, err := range c.Queues(ctx, r) {
		if err != nil {
			return nil, err
		}
		if limit > 0 && len(qs) == int(limit) {
			a.Note("more queues follow: continue with --after " + qs[limit-1].Name)
			break
		}
		qs = append(qs, q)
	}
	return qs, nil
}

func orderingName(o *tierqv1.QueueOptions) string { return definitions.Find("ordering").Text(o) }

func durabilityName(o *tierqv1.QueueOptions) string { return definitions.Find("durability").Text(o) }

func queueDescribe(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "describe NAME",
		Short: "show a queue with its partitions and groups",
		Args:  cli.QueueArgs,
		RunE: a.ClientRunE(func(ctx context.Context, c *client.Client, args []string) error {
			q, err := c.DescribeQueue(ctx, args[0])
			if err != nil {
				return err
			}
			noteStaleCounts(a, q)
			return printQueue(a, q, view.FetchGrowth(ctx, c, args[0]))
		}),
	}
}

// printQueue prints the output of `tierq queue describe`. As text, that is a table each for the queue, its replicas and
// its groups, plus tables for an addition of partitions that is under way (g) and for labels if there are any. With
// --json it is one object, in which the replicas and the groups are arrays.
func printQueue(a *cli.App, q *tierqv1.Queue, g *tierqv1.Growth) error {
	head := cli.NewTable("QUEUE", "ID", "MESSAGES", "BYTES", "DELAYED", "LAST_ADDRESS", "ORDERING", "DURABILITY")
	row := []any{q.Name, q.Id, q.Messages, q.Bytes, q.Delayed, q.LastAddress, orderingName(q.Options), durabilityName(q.Options)}
	head.Terminal = &cli.TerminalView{Headers: map[string]string{"DELAYED": "WITH_DELAY"}}
	if q.GetGrowingTo() != 0 {
		head.Columns = append(head.Columns, "GROWING_TO")
		row = append(row, q.GetGrowingTo())
	}
	if q.GetPartitionsChanging() != 0 {
		head.Columns = append(head.Columns, "CHANGING_TO", "PARTITIONS_LEFT")
		row = append(row, layoutOf(q).String(), q.GetPartitionsChanging())
	}
	if q.GetUnmatched() != 0 {
		head.Columns, row = append(head.Columns, "UNMATCHED"), append(row, q.GetUnmatched())
	}
	if q.GetSchedules() != 0 {
		head.Columns, row = append(head.Columns, "SCHEDULES"), append(row, q.GetSchedules())
	}
	var kept uint64
	for _, p := range q.Partitions {
		kept += p.UnmatchedKept
	}
	if kept != 0 {
		head.Columns, row = append(head.Columns, "UNMATCHED_KEPT"), append(row, kept)
	}
	parts := cli.NewTable("PARTITION", "SHARD", "REPLICA", "HOST", "ROLE", "LEADER", "API")
	if slices.ContainsFunc(q.Partitions, (*tierqv1.Partition).GetCold) {
		parts.Columns = append(parts.Columns, "COLD")
	}
	for _, p := range q.Partitions {
		for _, r := range p.Replicas {
			cells := []any{p.Number, p.Shard, r.ReplicaId, r.Host, r.Role, r.Host == p.LeaderHost && cli.HasLeader(p),
				r.Api, p.Cold}
			parts.AddRow(cells[:len(parts.Columns)]...)
		}
	}
	groups := view.GroupTable(q.Groups)
	if a.JSON {
		pj, err := parts.JSONArray()
		if err != nil {
			return err
		}
		gj, err := groups.JSONArray()
		if err != nil {
			return err
		}
		head.Columns = append(head.Columns, "REPLICAS", "GROUPS")
		row = append(row, pj, gj)
		if g != nil {
			grows, err := growthTable(g).JSONArray()
			if err != nil {
				return err
			}
			head.Columns = append(head.Columns, "GROWTH")
			row = append(row, grows)
		}
		if len(q.Labels) > 0 {
			head.Columns, row = append(head.Columns, "LABELS"), append(row, q.Labels)
		}
		if slices.ContainsFunc(q.Partitions, func(p *tierqv1.Partition) bool { return p.Stale || !cli.HasLeader(p) }) {
			head.Columns, row = append(head.Columns, "STALE"), append(row, true)
		}
		head.AddRow(row...)
		return a.PrintOne(head)
	}
	head.AddRow(row...)
	tables := []*cli.Table{head, parts, groups}
	if g != nil {
		tables = append(tables, growthTable(g))
	}
	if len(q.Labels) > 0 {
		tables = append(tables, labelTable(q.Labels))
	}
	for i, t := range tables {
		if i > 0 {
			fmt.Fprintln(a.Out)
		}
		if err := a.Print(t); err != nil {
			return err
		}
	}
	return nil
}

func queueDelete(a *cli.App) *cobra.Command {
	var dryRun bool
	c := &cobra.Command{
		Use:   "delete NAME",
		Short: "delete a queue with all its messages and groups",
		Args:  cli.QueueArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if dryRun {
				return a.DryRun(cmd.Context(), &tierqv1.PreviewRequest{
					Queue: args[0], Change: &tierqv1.PreviewRequest_DeleteQueue{DeleteQueue: true},
				})
			}
			return a.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				loss, err := c.DeleteQueueCounted(ctx, args[0])
				if err != nil {
					return err
				}
				t := cli.NewTable("QUEUE", "RESULT")
				t.AddRow(args[0], "deleted")
				return a.PrintDeleted(t, loss, "deleted %s")
			})
		},
	}
	cli.DryRunFlag(c, &dryRun)
	return c
}

// labelTable returns a table of the labels, sorted by key. Keys and values are quoted, because they may contain spaces
// and line breaks.
func labelTable(labels map[string]string) *cli.Table {
	t := cli.NewTable("LABEL", "VALUE")
	for _, key := range slices.Sorted(maps.Keys(labels)) {
		t.AddRow(strconv.Quote(key), strconv.Quote(labels[key]))
	}
	return t
}

// noteStaleCounts prints a note on stderr for each partition or group of q whose counts may be out of date or
// incomplete.
func noteStaleCounts(a *cli.App, q *tierqv1.Queue) {
	for _, p := range q.Partitions {
		switch {
		case doctor.QuorumName(p.QuorumState) == "quarantined":
			fmt.Fprintf(a.Err, "partition %d is quarantined: the counts and groups leave it out\n", p.Number)
		case !cli.HasLeader(p):
			a.Note(fmt.Sprintf("partition %d has no leader, so its counts may be out of date: run `tierq doctor`",
				p.Number))
		case p.Stale:
			a.Note(fmt.Sprintf("no quorum has confirmed the leader and the counts of partition %d, so they may "+
				"be out of date: run `tierq doctor`", p.Number))
		}
	}
	view.NoteUnreachableHomes(a, q.Groups)
}
