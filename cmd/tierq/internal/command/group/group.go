package group

import (
	"context"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/cmd/tierq/internal/cmdline"
	"github.com/tierq/tierq/cmd/tierq/internal/option"
	"github.com/tierq/tierq/cmd/tierq/internal/view"
	"github.com/tierq/tierq/internal/definitions"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

func groupCommand(a *cli.App) *cobra.Command {
	return cmdline.Parent("group", "manage consumer groups, and see their lag",
		groupCreate(a), groupList(a), groupDescribe(a), groupLag(a), groupConsumers(a), groupExplain(a),
		groupConfigure(a), groupPause(a), groupResume(a), groupHolds(a), groupLift(a),
		groupClaim(a), groupMove(a), groupReset(a), groupDelete(a))
}

func splitFlag(c *cobra.Command, split *bool) {
	c.Flags().BoolVar(split, "by-partition", false,
		"show a row for each partition, instead of totals with the first partition's home")
}

func groupCreate(a *cli.App) *cobra.Command {
	var (
		policy  option.GroupFlags
		cfg     tierqv1.GroupConfig
		start   string
		home    uint64
		dryRun  bool
		consent cli.Consent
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
		Args: cli.GroupArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			s, err := parseStart(start)
			if err != nil {
				return err
			}
			if err := policy.Check(); err != nil {
				return err
			}
			policy.Apply(&cfg)
			perKey := definitions.LimitsKeys(cfg.Limits)
			req := &tierqv1.PreviewRequest{Queue: args[0], Change: &tierqv1.PreviewRequest_CreateGroup{
				CreateGroup: &tierqv1.GroupPreview{Name: args[1], Start: s, PerKeyLimits: perKey},
			}}
			var preview *tierqv1.PreviewResponse
			if s.GetAt() == "earliest" && !perKey {
				req = nil
			}
			switch {
			case dryRun && req != nil && cfg.Filter.IsEmpty():
				return a.DryRun(cmd.Context(), req)
			case dryRun:
				return tryFilter(cmd.Context(), a, args[0], cfg.Filter, req)
			case req != nil:
				preview, err = consent.AskBefore(cmd.Context(), a, req, definitions.FirstGroupSkips, "")
				if err != nil {
					return err
				}
			}
			return a.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				g, err := c.CreateGroup(ctx, &tierqv1.CreateGroupRequest{Queue: args[0], Name: args[1], Config: &cfg, Start: s, HomeHost: home})
				if err != nil {
					return err
				}
				return a.PrintOne(view.GroupTable([]*tierqv1.Group{g}).AddPreview(preview))
			})
		},
	}
	f := c.Flags()
	f.StringVar(&start, "start", "earliest", "start position: earliest, latest, address:N (an offset) or time:TIME")
	f.Uint64Var(&home, "home", 0,
		"host that delivers the group's messages, called its home (default: the fleet chooses)")
	policy.Register(c)
	dryRunFlag(c, &dryRun)
	consent.Register(c)
	return c
}

func parseStart(s string) (*tierqv1.Start, error) {
	start, err := definitions.ParseStart(s)
	if err != nil {
		return nil, cli.Usagef("--start %v", err)
	}
	return start, nil
}

func groupList(a *cli.App) *cobra.Command {
	var split bool
	c := &cobra.Command{
		Use:   "list QUEUE",
		Short: "list a queue's groups with their message counts",
		Args:  cli.QueueArgs,
		RunE: a.ClientRunE(func(ctx context.Context, c *client.Client, args []string) error {
			gs, err := c.ListGroups(ctx, args[0])
			if err != nil {
				return err
			}
			notePartialGroups(ctx, a, c, args[0], gs)
			view.NoteUnreachableHomes(a, gs)
			noteEstimates(a, gs)
			return a.Print(view.GroupTableByPartition(gs, split))
		}),
	}
	splitFlag(c, &split)
	return c
}

func groupMove(a *cli.App) *cobra.Command {
	var in cli.PartitionFlag
	c := &cobra.Command{
		Use:   "move QUEUE GROUP HOST",
		Short: "move a group's home, the replica that delivers its messages, to another host",
		Args:  cli.GroupArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			host, err := strconv.ParseUint(args[2], 10, 64)
			if err != nil || host == 0 {
				return cli.Usagef("host %q: must be a host's number, see `tierq status`", args[2])
			}
			return a.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				g, err := c.MoveGroup(ctx, args[0], args[1], host, in.List()...)
				if err != nil {
					return err
				}
				return a.PrintOne(view.GroupTable([]*tierqv1.Group{g}))
			})
		},
	}
	in.Register(c, cli.AllPartitions)
	return c
}

func groupReset(a *cli.App) *cobra.Command {
	var start string
	var in cli.PartitionFlag
	var dryRun bool
	var consent cli.Consent
	c := &cobra.Command{
		Use:   "reset QUEUE GROUP --start WHERE",
		Short: "reset a group's position (offset), to replay or skip messages",
		Long: "Reset a group's position (offset), to replay or skip messages. The group loses its unfinished messages\n" +
			"and dead letters before the new position. The command warns with their number, and asks first on a\n" +
			"terminal.",
		Args: cli.GroupArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if start == "" {
				return cli.Usagef("give --start: earliest, latest, address:N or time:TIME")
			}
			s, err := parseStart(start)
			if err != nil {
				return err
			}
			req := &tierqv1.PreviewRequest{Queue: args[0], Partition: in.Number}
			req.Change = &tierqv1.PreviewRequest_ResetGroup{ResetGroup: &tierqv1.GroupPreview{Name: args[1], Start: s}}
			if dryRun {
				return a.DryRun(cmd.Context(), req)
			}
			preview := &tierqv1.PreviewResponse{Loss: &tierqv1.Loss{}}
			if s.GetAt() != "earliest" {
				preview, err = consent.AskBefore(cmd.Context(), a, req, "the group skips %s",
					"the group skips its unfinished messages and dead letters before the new position")
				if err != nil {
					return err
				}
			}
			return a.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				g, err := c.ResetGroup(ctx, args[0], args[1], s, in.List()...)
				if err != nil {
					return err
				}
				return a.PrintOne(view.GroupTable([]*tierqv1.Group{g}).AddPreview(preview))
			})
		},
	}
	c.Flags().StringVar(&start, "start", "", "start position: earliest, latest, address:N (an offset) or time:TIME")
	in.Register(c, "all; required with address:N if the queue has several partitions")
	cli.DryRunFlag(c, &dryRun)
	consent.Register(c)
	return c
}

func groupDelete(a *cli.App) *cobra.Command {
	var dryRun bool
	c := &cobra.Command{
		Use:   "delete QUEUE GROUP",
		Short: "delete a group and its progress; the command does not purge the queue",
		Args:  cli.GroupArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if dryRun {
				return a.DryRun(cmd.Context(), &tierqv1.PreviewRequest{
					Queue:  args[0],
					Change: &tierqv1.PreviewRequest_DeleteGroup{DeleteGroup: &tierqv1.GroupPreview{Name: args[1]}},
				})
			}
			return a.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				loss, err := c.DeleteGroupCounted(ctx, args[0], args[1])
				if err != nil {
					return err
				}
				t := cli.NewTable("GROUP", "RESULT")
				t.AddRow(args[1], "deleted")
				return a.PrintDeleted(t, loss, "the deleted group had %s")
			})
		},
	}
	c.Flags().BoolVar(&dryRun, "dry-run", false,
		"count the group's unfinished messages and dead letters, and change nothing")
	return c
}
