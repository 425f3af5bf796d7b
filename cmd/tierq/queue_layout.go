package main

import (
	"github.com/spf13/cobra"

	"github.com/tierq/tierq/internal/advice"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// layoutFlags are the flags of `queue create` that `queue configure` cannot change. Configure takes them when they
// repeat what the queue has, so one list of flags serves both commands.
type layoutFlags struct {
	cmd                             *cobra.Command
	partitions, replicas, witnesses uint32
	ordering                        string
}

func (l *layoutFlags) add(c *cobra.Command) {
	l.cmd = c
	const fixed = "refused unless it is what the queue has"
	f := c.Flags()
	f.Uint32Var(&l.partitions, "partitions", 0, fixed+": see tierq queue grow")
	f.Uint32Var(&l.replicas, "replicas", 0, fixed)
	f.Uint32Var(&l.witnesses, "witnesses", 0, fixed)
	f.StringVar(&l.ordering, "ordering", "", fixed)
}

// check refuses a given flag that differs from the queue, and says what to do instead.
func (l *layoutFlags) check(q *tierqv1.Queue) error {
	given := l.cmd.Flags().Changed
	replicas, witnesses := replicasOf(q)
	switch {
	case given("partitions") && int(l.partitions) > len(q.Partitions) && orderingName(q.Options) != "key":
		return code.New(code.InvalidArgument, "queue %q has %d partitions: %s gives it more", q.Name, len(q.Partitions),
			advice.Command("tierq queue grow %s --partitions %d", q.Name, l.partitions))
	case given("partitions") && int(l.partitions) != len(q.Partitions):
		return code.New(code.InvalidArgument, "queue %q has %d partitions, and only a queue without key order can get "+
			"more: create another queue with %d, and move producers, then consumers over",
			q.Name, len(q.Partitions), l.partitions)
	case given("ordering") && l.ordering != orderingName(q.Options):
		return code.New(code.InvalidArgument, "queue %q has --ordering %s, which is set at creation: create another "+
			"queue, and move producers, then consumers over", q.Name, orderingName(q.Options))
	case given("replicas") && l.replicas != replicas && replicas == 1:
		return code.New(code.InvalidArgument, "queue %q has the one replica of a single server: let other hosts join, "+
			"then run `tierq replicate`", q.Name)
	case given("replicas") && l.replicas != replicas, given("witnesses") && l.witnesses != witnesses:
		return code.New(code.InvalidArgument, "queue %q has --replicas %d --witnesses %d, which are set at creation: "+
			"create another queue, or restore a backup of this one with other values of these flags",
			q.Name, replicas, witnesses)
	}
	return nil
}

// replicasOf counts the replicas of the first partition if the host is too old to tell what the queue should have.
func replicasOf(q *tierqv1.Queue) (full, witnesses uint32) {
	if q.Replicas != 0 {
		return q.Replicas, q.Witnesses
	}
	for _, r := range firstPartition(q).GetReplicas() {
		switch r.Role {
		case "full":
			full++
		case "witness":
			witnesses++
		}
	}
	return full, witnesses
}
