package group

import (
	"cmp"
	"context"
	"fmt"
	"slices"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/cmd/tierq/internal/bulk"
	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/cmd/tierq/internal/option"
	"github.com/tierq/tierq/cmd/tierq/internal/view"
	"github.com/tierq/tierq/internal/advice"
	"github.com/tierq/tierq/internal/definitions"
	"github.com/tierq/tierq/node/doctor"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

func groupConsumers(a *cli.App) *cobra.Command {
	var messages bool
	var in cli.PartitionFlag
	c := &cobra.Command{
		Use:   "consumers QUEUE GROUP",
		Short: "list a group's consumers and how many messages each has leased",
		Args:  cli.GroupArgs,
		RunE: a.ClientRunE(func(ctx context.Context, c *client.Client, args []string) error {
			res, err := c.ListConsumers(ctx, args[0], args[1], messages, in.List()...)
			if err != nil {
				return err
			}
			if messages {
				return printLeased(a, res, args[0], args[1])
			}
			t := cli.NewTable("CONSUMER", "IN_FLIGHT", "ACTIVE")
			for _, x := range res.Consumers {
				t.AddRow(x.Name, x.InFlight, x.Active)
			}
			return a.Print(t)
		}),
	}
	c.Flags().BoolVar(&messages, "messages", false, "list the leased messages instead, at most 1,000 per partition")
	in.Register(c, cli.AllPartitions)
	return c
}

// maxLeasedListed is the maximum number of leased messages that a host lists for one partition.
const maxLeasedListed = 1000

func printLeased(a *cli.App, res *tierqv1.ListConsumersResponse, queue, group string) error {
	t := leasedTable(res)
	if n := len(t.Rows); n >= maxLeasedListed && uint64(n) < res.InFlight {
		return a.PrintTruncated(t, "the list is truncated to %d of %d messages, because a partition lists at most %d: "+
			"%s shows who has leased any other message", n, res.InFlight, maxLeasedListed,
			advice.Command("tierq group explain %s %s %s", queue, group, "ADDRESS"))
	}
	return a.Print(t)
}

func leasedTable(res *tierqv1.ListConsumersResponse) *cli.Table {
	t := cli.NewTable("CONSUMER", "ADDRESS", "ATTEMPT", "HELD_MS", "LEFT_MS", "PARTITION")
	t.Terminal = &cli.TerminalView{Headers: map[string]string{"HELD_MS": "LEASED_MS"}}
	for _, x := range res.Consumers {
		for _, m := range x.Messages {
			t.AddRow(x.Name, m.Address, m.Attempt, m.HeldMs, m.LeftMs, m.Partition)
		}
	}
	return t
}

func groupExplain(a *cli.App) *cobra.Command {
	var key string
	var in cli.PartitionFlag
	c := &cobra.Command{
		Use:   "explain QUEUE GROUP [ADDRESS]",
		Short: "explain why a message, a key or a whole group is not being delivered",
		Long: "Explain why a message, a key or a whole group is not being delivered. VERDICT names the cause in\n" +
			"one word, and TEXT explains it. The verdict leased means that a consumer has the message. The\n" +
			"verdict held means that its key, or the whole group, is on hold.\n\n" +
			"For a whole group, the last columns say what has become of its messages since its creation or reset:\n" +
			"STORED = ACKED + DEAD + DEAD_MOVED + EXPIRED + DROPPED + REMOVED + SKIPPED + UNFINISHED.\n\n" + jobColumnsHelp,
		Args: cli.GroupArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			req := &tierqv1.ExplainGroupRequest{Queue: args[0], Group: args[1], Partition: in.Number}
			if key != "" {
				req.Key = []byte(key)
			}
			if len(args) == 3 {
				var err error
				if req.Address, err = cli.ParseAddress(args[2]); err != nil {
					return err
				}
				if key != "" {
					return cli.Usagef("ADDRESS and --key cannot be combined")
				}
			}
			return a.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				res, err := c.ExplainGroup(ctx, req)
				if err != nil {
					return err
				}
				text := advice.Within(a.Tenant, cmp.Or(explainMoved(ctx, c, req, res.Verdict), res.Text))
				if g := view.FetchGrowth(ctx, c, args[0]); g != nil {
					text += "; partitions are being added: " + doctor.GrowthText(g)
				}
				t := cli.NewTable("VERDICT", "ADDRESS", "ATTEMPTS", "NOT_BEFORE", "CONSUMER", "LEASE_ENDS",
					"BLOCKED_BY", "BEHIND", "READY", "IN_FLIGHT", "RETRYING", "BLOCKED",
					"WAITING", "TEXT", "DELAYED", "DEAD", "UNFINISHED")
				t.AddRow(res.Verdict, res.Address, res.Attempts, cli.Timestamp(res.NotBeforeUnixMs), res.LeaseConsumer,
					cli.Timestamp(res.LeaseDeadlineUnixMs), res.BlockedBy, res.Behind,
					res.Ready, res.InFlight, res.Retrying, res.BlockedMessages, res.WaitingReceives, text,
					res.Account.GetDelayed(), res.Dead, res.Unfinished)
				view.AddDispatchColumns(t, []*tierqv1.GroupAccount{res.Account})
				view.AddEndColumns(t, res.Ends)
				view.AddJobColumns(t, res.Account)
				t.Terminal = &cli.TerminalView{
					First: []string{"VERDICT", "ADDRESS", "ATTEMPTS", "NOT_BEFORE", "CONSUMER", "LEASE_ENDS",
						"BLOCKED_BY", "BEHIND", "UNFINISHED", "READY", "IN_FLIGHT", "RETRYING", "DELAYED", "BLOCKED",
						"DEAD"},
					Headers: map[string]string{"WAITING": "RECEIVES"},
				}
				return a.PrintOne(t)
			})
		},
	}
	c.Flags().StringVar(&key, "key", "",
		"explain this key: its first message in a queue with key order, otherwise its limits")
	in.Register(c, "all; required with an address if the queue has several partitions")
	return c
}

func groupPause(a *cli.App) *cobra.Command {
	return groupSwitch(a, "pause",
		"pause delivery to a group; current leases and acks still work", (*client.Client).PauseGroup)
}

func groupResume(a *cli.App) *cobra.Command {
	return groupSwitch(a, "resume", "resume delivery to a paused group", (*client.Client).ResumeGroup)
}

func groupSwitch(
	a *cli.App, use, short string, do func(*client.Client, context.Context, string, string) (*tierqv1.Group, error),
) *cobra.Command {
	return &cobra.Command{
		Use:   use + " QUEUE GROUP",
		Short: short,
		Args:  cli.GroupArgs,
		RunE: a.ClientRunE(func(ctx context.Context, c *client.Client, args []string) error {
			g, err := do(c, ctx, args[0], args[1])
			if err != nil {
				return err
			}
			t := cli.NewTable("GROUP", "PAUSED", "CONFIG_VERSION")
			t.AddRow(g.Name, g.Config.GetPaused(), g.ConfigVersion)
			return a.PrintOne(t)
		}),
	}
}

func groupLag(a *cli.App) *cobra.Command {
	var split bool
	c := &cobra.Command{
		Use:   "lag QUEUE",
		Short: "show each group's backlog (consumer lag)",
		Long: "Show each group's backlog (consumer lag): its unfinished messages, and the age of the oldest message\n" +
			"that it could have finished by now.\n\n" + statesHelp,
		Args: cli.QueueArgs,
		RunE: a.ClientRunE(func(ctx context.Context, c *client.Client, args []string) error {
			gs, err := c.ListGroups(ctx, args[0])
			if err != nil {
				return err
			}
			notePartialGroups(ctx, a, c, args[0], gs)
			view.NoteUnreachableHomes(a, gs)
			t := cli.NewTable("GROUP", "UNFINISHED", "IN_FLIGHT", "RETRYING", "DEAD", "WAITING", "OLDEST_ADDRESS",
				"OLDEST_AGE_MS", "PAUSED", "EXPORTS", "PARKED")
			noteEstimates(a, gs)
			gs = view.SplitByPartition(t, gs, split)
			for _, g := range gs {
				t.Rows = append(t.Rows, view.WithPartition(g, split, g.Name, g.Unfinished, g.InFlight, g.Retrying,
					g.Dead, g.WaitingReceives, g.OldestAddress, g.OldestAgeMs, g.Config.GetPaused(), g.Exports,
					g.GetParked().GetName()))
			}
			view.AddStateColumns(t, gs, "GROUP", "PARTITION", "UNFINISHED")
			view.AddLossColumns(t, gs)
			return a.Print(t)
		}),
	}
	splitFlag(c, &split)
	return c
}

func groupConfigure(a *cli.App) *cobra.Command {
	var policy option.GroupFlags
	var dryRun bool
	var consent cli.Consent
	c := &cobra.Command{
		Use:   "configure QUEUE GROUP",
		Short: "change a group's options, or show them if no flag is given",
		Long: "Change the options whose flags you give, and show all options. The change applies to later leases\n" +
			"and failures, and existing receipts stay valid. The command refuses if someone else changes the\n" +
			"group at the same time.\n\n" +
			"--max-attempts and --dead-at-receive turn --unlimited-attempts off. --backoff, --backoff-factor and\n" +
			"--backoff-cap clear --delays. To keep either option, give its flag too.",
		Args: cli.GroupArgs,
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := cmp.Or(refusePlacement(cmd, args[0], args[1]), policy.Check()); err != nil {
				return err
			}
			var req *tierqv1.PreviewRequest
			if definitions.LimitsKeys(policy.Values.Limits) {
				req = &tierqv1.PreviewRequest{Queue: args[0], Change: &tierqv1.PreviewRequest_ConfigureGroup{
					ConfigureGroup: &tierqv1.GroupPreview{Name: args[1], PerKeyLimits: true},
				}}
			}
			var preview *tierqv1.PreviewResponse
			switch {
			case dryRun && req != nil && policy.Values.Filter.IsEmpty():
				return a.DryRun(cmd.Context(), req)
			case dryRun:
				return tryFilter(cmd.Context(), a, args[0], policy.Values.Filter, req)
			case req != nil:
				var err error
				if preview, err = consent.AskBefore(cmd.Context(), a, req, "%s", ""); err != nil {
					return err
				}
			}
			return a.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				g, err := findGroup(ctx, c, args[0], args[1])
				if err != nil {
					return err
				}
				wanted := func(have *tierqv1.Group) *tierqv1.GroupConfig {
					want := proto.CloneOf(have.Config)
					if policy.Apply(want); have.Config.GetLimits() == nil && want.Limits.IsEmpty() {
						want.Limits = nil
					}
					if have.Config.GetFilter() == nil && want.Filter.IsEmpty() {
						want.Filter = nil
					}
					return want
				}
				changes := func(have *tierqv1.Group) bool {
					return have.Config != nil && !proto.Equal(wanted(have), have.Config)
				}
				// Compare every partition too, because an earlier command may have failed after changing only some of
				// them.
				if changes(g) || slices.ContainsFunc(g.Partitions, changes) {
					cleared := policy.Apply(proto.CloneOf(g.Config))
					if g, err = c.ConfigureGroup(ctx, args[0], args[1], wanted(g), g.ConfigVersion); err != nil {
						return err
					}
					for _, d := range cleared {
						a.Note(fmt.Sprintf("--%s is cleared, because it would override --%s",
							definitions.Find(d.Option).Flag(), definitions.Find(d.Overrides).Flag()))
					}
				}
				return a.PrintVertical(groupOptions(g).AddPreview(preview))
			})
		},
	}
	policy.Register(c)
	dryRunFlag(c, &dryRun)
	consent.Register(c)
	c.Flags().String("start", "", "refused here: use tierq group reset")
	c.Flags().Uint64("home", 0, "refused here: use tierq group move")
	return c
}

// refusePlacement returns a usage error if `group configure` is given --start or --home. These two flags of `group
// create` are not options, so the error points to `group reset` or `group move`.
func refusePlacement(c *cobra.Command, queue, group string) error {
	if f := c.Flags().Lookup("start"); f.Changed {
		return cli.Usagef("--start is set at creation; %s moves the group there",
			advice.Command("tierq group reset %s %s --start %s", queue, group, f.Value.String()))
	}
	if f := c.Flags().Lookup("home"); f.Changed {
		return cli.Usagef("--home is set at creation; %s moves the group there",
			advice.Command("tierq group move %s %s %s", queue, group, f.Value.String()))
	}
	return nil
}

// findGroup fetches a queue's group by name. An empty name means the default group.
func findGroup(ctx context.Context, c *client.Client, queue, name string) (*tierqv1.Group, error) {
	gs, err := c.ListGroups(ctx, queue)
	if err != nil {
		return nil, err
	}
	for _, g := range gs {
		if g.Name == name || name == "" && g.Name == "$default" {
			if g.Config == nil {
				g.Config = &tierqv1.GroupConfig{}
			}
			return g, nil
		}
	}
	return nil, code.New(code.UnknownGroup, "%s", advice.NoGroup("", queue, name))
}

const statesHelp = `Each message that a group still has is in one of six states. The first five add up to UNFINISHED:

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

const jobColumnsHelp = `Further columns appear if the group has such messages. SUSPECTS were lost in repeated crashes
of workers, and are delivered apart from each other. UNHANDLED messages were released because no
handler could start them, and UNHANDLED_REASON is the reason of the oldest.`

// explainMoved returns an explanation for a message that its group counts as finished because it was moved to the
// dead-letter queue. In all other cases it returns "", and the caller shows the host's explanation.
func explainMoved(ctx context.Context, c *client.Client, req *tierqv1.ExplainGroupRequest, verdict string) string {
	if verdict != "finished" || req.Address == 0 {
		return ""
	}
	ctx, cancel := context.WithTimeout(ctx, cli.NoteTimeout)
	defer cancel()
	retry := &tierqv1.ActOnMessagesRequest{Act: tierqv1.Act_ACT_RETRY,
		Queue: req.Queue, Group: req.Group, Partition: req.Partition, Addresses: []uint64{req.Address}}
	res, _ := c.ListMovedLetters(ctx, &tierqv1.ListMovedLettersRequest{Queue: req.Queue, Group: req.Group, Count: true,
		Letters: &tierqv1.LetterSelection{Partition: req.Partition, Addresses: retry.Addresses}})
	if res.GetMatched() == 0 {
		return "" // The host's own explanation already mentions that the message may have been moved.
	}
	return fmt.Sprintf("the message was moved to the dead-letter queue %s: to bring it back, %s",
		res.DeadLetterQueue, bulk.DeadLetterAdvice(retry))
}
