package main

import (
	"context"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/internal/definitions"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

func groupCommand(a *app) *cobra.Command {
	return parent("group", "manage consumer groups, and see their lag",
		groupCreate(a), groupList(a), groupDescribe(a), groupLag(a), groupConsumers(a), groupExplain(a),
		groupConfigure(a), groupPause(a), groupResume(a), groupHolds(a), groupLift(a),
		groupClaim(a), groupMove(a), groupReset(a), groupDelete(a))
}

// byPartition is what a table of groups lists: them, or each in every partition, with the column that says which.
func byPartition(t *table, gs []*tierqv1.Group, split bool) []*tierqv1.Group {
	if !split {
		return gs
	}
	t.columns = append(t.columns, "PARTITION")
	var out []*tierqv1.Group
	for _, g := range gs {
		if len(g.Partitions) == 0 {
			out = append(out, g)
		}
		out = append(out, g.Partitions...)
	}
	return out
}

func withPartition(g *tierqv1.Group, split bool, row ...any) []any {
	if split {
		row = append(row, g.Partition)
	}
	return row
}

func splitFlag(c *cobra.Command, split *bool) {
	c.Flags().BoolVar(split, "by-partition", false,
		"show a row for each partition, instead of totals with the first partition's home")
}

func groupTable(gs []*tierqv1.Group) *table { return groupTableOf(gs, false) }

func groupTableOf(gs []*tierqv1.Group, split bool) *table {
	t := newTable("GROUP", "ID", "HOME", "EPOCH", "FLOOR", "UNFINISHED", "IN_FLIGHT", "RETRYING", "DEAD", "ACKED", "WAITING", "HOME_API")
	gs = byPartition(t, gs, split)
	for _, g := range gs {
		t.rows = append(t.rows, withPartition(g, split, g.Name, g.Id, g.HomeHost, g.Epoch, g.Floor, g.Unfinished, g.InFlight, g.Retrying, g.Dead, g.Acked, g.WaitingReceives, g.HomeApi))
	}
	addAccounts(t, gs, "GROUP", "PARTITION", "ID", "HOME", "EPOCH", "FLOOR", "UNFINISHED")
	addFilters(t, gs)
	return t
}

func groupCreate(a *app) *cobra.Command {
	var (
		policy policyFlags
		cfg    tierqv1.GroupConfig
		start  string
		home   uint64
		dryRun bool
	)
	c := &cobra.Command{
		Use:   "create QUEUE GROUP",
		Short: "create a consumer group; safe to repeat",
		Long: "Create a consumer group. The consumers of one group share its messages, and each group has its own\n" +
			"progress through the queue.\n\n" +
			"The command is safe to repeat: it adds the group to any partition that lacks it. If the group\n" +
			"exists, its options are compared with the flags that you give; 0 and false count as not given. The\n" +
			"command refuses a difference, and shows both values. Use `tierq group configure` to change a group.\n" +
			"--start, --home and --paused apply only to a new group.",
		Args: groupArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			s, err := parseStart(start)
			if err != nil {
				return err
			}
			if err := policy.check(); err != nil {
				return err
			}
			if policy.apply(&cfg); dryRun {
				return a.tryFilter(cmd.Context(), args[0], cfg.Filter)
			}
			return a.withClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				g, err := c.CreateGroup(ctx, &tierqv1.CreateGroupRequest{Queue: args[0], Name: args[1], Config: &cfg, Start: s, HomeHost: home})
				if err != nil {
					return err
				}
				return a.printOne(groupTable([]*tierqv1.Group{g}))
			})
		},
	}
	f := c.Flags()
	f.StringVar(&start, "start", "earliest", "start position: earliest, latest, address:N (an offset) or time:TIME")
	f.Uint64Var(&home, "home", 0,
		"host that delivers the group's messages, called its home (default: the fleet chooses)")
	policy.add(c)
	dryRunFlag(c, &dryRun)
	return c
}

// checkNames checks two names that are to be created or named by hand.
func checkNames(queue, group string) error {
	if err := checkName("queue", queue); err != nil {
		return err
	}
	return checkGroup(group)
}

func parseStart(s string) (*tierqv1.Start, error) {
	start, err := definitions.ParseStart(s)
	if err != nil {
		return nil, usagef("--start %v", err)
	}
	return start, nil
}

func groupList(a *app) *cobra.Command {
	var split bool
	c := &cobra.Command{
		Use:   "list QUEUE",
		Short: "list a queue's groups with their message counts",
		Args:  queueArgs,
		RunE: a.calling(func(ctx context.Context, c *client.Client, args []string) error {
			gs, err := c.ListGroups(ctx, args[0])
			if err != nil {
				return err
			}
			a.notePartialGroups(ctx, c, args[0], gs)
			a.noteUnheardHomes(gs)
			a.noteEstimates(gs)
			return a.print(groupTableOf(gs, split))
		}),
	}
	splitFlag(c, &split)
	return c
}

func groupMove(a *app) *cobra.Command {
	var in partitionFlag
	c := &cobra.Command{
		Use:   "move QUEUE GROUP HOST",
		Short: "move a group's home, the replica that delivers its messages, to another host",
		Args:  groupArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			host, err := strconv.ParseUint(args[2], 10, 64)
			if err != nil || host == 0 {
				return usagef("host %q: must be a host's number, see `tierq status`", args[2])
			}
			return a.withClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				g, err := c.MoveGroup(ctx, args[0], args[1], host, in.list()...)
				if err != nil {
					return err
				}
				return a.printOne(groupTable([]*tierqv1.Group{g}))
			})
		},
	}
	in.add(c, allPartitions)
	return c
}

func groupReset(a *app) *cobra.Command {
	var start string
	var in partitionFlag
	c := &cobra.Command{
		Use:   "reset QUEUE GROUP --start WHERE",
		Short: "reset a group's position (offset), to replay or skip messages",
		Args:  groupArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if start == "" {
				return usagef("give --start: earliest, latest, address:N or time:TIME")
			}
			s, err := parseStart(start)
			if err != nil {
				return err
			}
			return a.withClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				g, err := c.ResetGroup(ctx, args[0], args[1], s, in.list()...)
				if err != nil {
					return err
				}
				return a.printOne(groupTable([]*tierqv1.Group{g}))
			})
		},
	}
	c.Flags().StringVar(&start, "start", "", "start position: earliest, latest, address:N (an offset) or time:TIME")
	in.add(c, "all; required with address:N if the queue has several partitions")
	return c
}

func groupDelete(a *app) *cobra.Command {
	return &cobra.Command{
		Use:   "delete QUEUE GROUP",
		Short: "delete a group and its progress; the command does not purge the queue",
		Args:  groupArgs,
		RunE: a.calling(func(ctx context.Context, c *client.Client, args []string) error {
			if err := c.DeleteGroup(ctx, args[0], args[1]); err != nil {
				return err
			}
			t := newTable("GROUP", "RESULT")
			t.add(args[1], "deleted")
			return a.printOne(t)
		}),
	}
}

// groupCommands returns the top-level command group.
func groupCommands(a *app) []*cobra.Command {
	return []*cobra.Command{groupCommand(a)}
}
