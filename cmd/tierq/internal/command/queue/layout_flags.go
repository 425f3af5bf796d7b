package queue

import (
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/cmd/tierq/internal/cmdline"
	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/internal/advice"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// layoutFlags holds the flags of `tierq queue configure` that are not queue options. Most of them control a change of
// the replica layout. --partitions and --ordering cannot change anything here, but are accepted if they equal the
// queue's current values. A script can therefore pass the same flags to `queue create` and to `queue configure`.
type layoutFlags struct {
	cmd                             *cobra.Command
	partitions, replicas, witnesses uint32
	ordering                        string
	all, dryRun, cancel, noWait     bool
	// otherFlag is a given flag that is not about the layout, or "".
	otherFlag string
}

func (l *layoutFlags) add(c *cobra.Command) {
	l.cmd = c
	const fixed = "refused unless it equals the queue's current value"
	f := c.Flags()
	f.Uint32Var(&l.partitions, "partitions", 0, fixed+"; tierq queue grow adds partitions")
	f.StringVar(&l.ordering, "ordering", "", fixed)
	f.Uint32Var(&l.replicas, "replicas", 0, "new number of full replicas: 3, 5, or 2 with a witness")
	f.Uint32Var(&l.witnesses, "witnesses", 0, "new number of witnesses: 1 with --replicas 2, otherwise 0")
	f.BoolVar(&l.all, "all", false,
		"instead of QUEUE: change the layout of all queues of all tenants, and the default for new queues")
	f.BoolVar(&l.dryRun, "dry-run", false,
		"count the messages that new options would delete, or show what a layout change would move; change nothing")
	f.BoolVar(&l.cancel, "cancel", false, "undo an unfinished layout change")
	f.BoolVar(&l.noWait, "no-wait", false, "start the layout change, and do not wait for it to finish")
}

func (l *layoutFlags) given(name string) bool { return l.cmd.Flags().Changed(name) }

// concernLayout reports whether the flags ask to change the replica layout, or to preview or wait for such a change.
func (l *layoutFlags) concernLayout() bool {
	return l.all || l.dryRun || l.cancel || l.given("replicas") || l.given("witnesses")
}

// checkArgs is the cobra Args function of `tierq queue configure`. It requires either a queue or --all, and refuses
// flags that cannot be combined.
func (l *layoutFlags) checkArgs(c *cobra.Command, args []string) error {
	switch {
	case l.cancel && (l.given("replicas") || l.given("witnesses")):
		return cli.Usagef("--cancel returns to the former layout: leave --replicas and --witnesses out")
	case l.all && len(args) > 0:
		return cli.Usagef("give a queue or --all, not both")
	case l.all && l.given("tenant"):
		return cli.Usagef("--all is for the queues of all tenants: leave --tenant out, or name a queue")
	}
	c.LocalNonPersistentFlags().VisitAll(func(f *pflag.Flag) {
		switch f.Name {
		case "replicas", "witnesses", "all", "dry-run", "cancel", "no-wait", "yes":
		default:
			if f.Changed {
				l.otherFlag = f.Name
			}
		}
	})
	switch {
	case l.otherFlag != "" && l.all:
		return cli.Usagef("--all is for the layout only: give --%s in a command of its own", l.otherFlag)
	case l.otherFlag != "" && l.dryRun && (l.cancel || l.given("replicas") || l.given("witnesses")):
		return cli.Usagef("--dry-run is for either the layout or the options: give --%s in a command of its own",
			l.otherFlag)
	case l.all:
		return nil
	case len(args) == 0:
		return cmdline.WrongArguments(c, "missing QUEUE, or --all")
	}
	return cli.QueueArgs(c, args)
}

// change returns the layout change that the flags ask for. The argument is the queue's current layout, or zero with
// --all. If only one of --replicas and --witnesses is given, the method derives the other.
func (l *layoutFlags) change(has catalog.Layout) (*tierqv1.LayoutChange, error) {
	c := &tierqv1.LayoutChange{Cancel: l.cancel, DryRun: l.dryRun}
	want := catalog.Layout{Replicas: l.replicas, Witnesses: l.witnesses}
	switch {
	case !l.given("replicas") && !l.given("witnesses"):
		return c, nil
	case !l.given("witnesses") && l.replicas == 2:
		want.Witnesses = 1
	case !l.given("replicas") && l.witnesses == 1:
		want.Replicas = 2
	case !l.given("replicas"):
		want.Replicas = has.Replicas
	}
	if want == has && has.Replicas != 0 {
		return c, nil
	}
	if !want.Replicated() {
		return nil, cli.Usagef("--replicas %d --witnesses %d is not a valid layout: use --replicas 3, --replicas 5, "+
			"or --replicas 2 --witnesses 1",
			want.Replicas, want.Witnesses)
	}
	c.Replicas, c.Witnesses = want.Replicas, want.Witnesses
	return c, nil
}

// check returns an error if --partitions or --ordering differs from the queue, because this command cannot change them.
// The error tells the user what to do instead.
func (l *layoutFlags) check(q *tierqv1.Queue) error {
	switch {
	case l.given("partitions") && int(l.partitions) > len(q.Partitions) && orderingName(q.Options) != "key":
		return code.New(code.InvalidArgument, "queue %q has %d partitions: %s gives it more", q.Name, len(q.Partitions),
			advice.Command("tierq queue grow %s --partitions %d", q.Name, l.partitions))
	case l.given("partitions") && int(l.partitions) != len(q.Partitions):
		return code.New(code.InvalidArgument, "queue %q has %d partitions, and only a queue without key order can get "+
			"more: create another queue with %d, and move producers, then consumers over",
			q.Name, len(q.Partitions), l.partitions)
	case l.given("ordering") && l.ordering != orderingName(q.Options):
		return code.New(code.InvalidArgument, "queue %q has --ordering %s, which is set at creation: create another "+
			"queue, and move producers, then consumers over", q.Name, orderingName(q.Options))
	}
	return nil
}

// layoutOf returns the queue's configured replica layout. An older host does not report the layout, and in that case
// layoutOf counts the replicas of the first partition.
func layoutOf(q *tierqv1.Queue) (l catalog.Layout) {
	if q.Replicas != 0 {
		return catalog.Layout{Replicas: q.Replicas, Witnesses: q.Witnesses}
	}
	for _, r := range firstPartition(q).GetReplicas() {
		switch r.Role {
		case "full":
			l.Replicas++
		case "witness":
			l.Witnesses++
		}
	}
	return l
}
