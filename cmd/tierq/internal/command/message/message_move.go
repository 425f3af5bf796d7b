package message

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"
	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

// moveRun holds the flags and arguments of one run of `tierq message move`.
type moveRun struct {
	app                 *cli.App
	queue               string
	spec                *tierqv1.MessageMoveSpec
	which               queryFlags
	in                  cli.PartitionFlag
	all, dryRun, detach bool
	// parts are the moves to run in turn. There are several only for addresses that do not fit one move.
	parts []*tierqv1.MessageMoveSpec
}

func moveCommand(a *cli.App) *cobra.Command {
	r := &moveRun{app: a, spec: &tierqv1.MessageMoveSpec{}}
	c := &cobra.Command{
		Use:   "move QUEUE [ADDRESS...]",
		Short: "move a group's messages to another queue or group",
		Long: "Move a group's messages to another queue or group. They keep their body, key, headers, priority,\n" +
			"due time and expiry, and each key's messages keep their order. The fleet runs the move, so it\n" +
			"continues if this command is interrupted or a host fails. The command is safe to repeat.\n\n" +
			"Select messages with --all, with the filter flags of `tierq browse`, or by address, each as\n" +
			"ADDRESS or PARTITION:ADDRESS. The flags select dead letters only with --state dead or --keep-dead.\n\n" +
			"A message that is leased to a consumer moves when its lease ends, unless you give --take-held.",
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := r.parse(cmd, args); err != nil {
				return err
			}
			if r.dryRun {
				return a.WithFailFastClient(cmd.Context(), r.count)
			}
			return a.WithFailFastClient(cmd.Context(), r.run)
		},
	}
	fs := c.Flags()
	fs.StringVar(&r.spec.Group, "group", "",
		"source group (default: the queue's default group, or all stored messages if the queue has no groups)")
	fs.StringVar(&r.spec.ToQueue, "to-queue", "", "target queue (default: the source queue)")
	fs.StringVar(&r.spec.ToGroup, "to-group", "",
		"give the messages only to this group, whatever its filter (default: to all groups, as a publish does)")
	fs.BoolVar(&r.spec.KeepDead, "keep-dead", false,
		"include dead letters, and keep them dead in --to-group; without this flag, a moved dead letter is delivered")
	fs.BoolVar(&r.all, "all", false, "select all unfinished messages of the group")
	fs.BoolVar(&r.dryRun, "dry-run", false, "check the move and count the matching messages, and change nothing")
	fs.BoolVar(&r.spec.TakeHeld, "take-held", false,
		"do not wait for messages that are leased to consumers; their receipts become invalid")
	fs.Uint32Var(&r.spec.RatePerSecond, "rate", 0, "maximum number of messages to move per second (default: no limit)")
	fs.BoolVar(&r.detach, "detach", false, "start the move, and do not wait for it to finish")
	r.in.Register(c, "all; an address needs a partition if the queue has several")
	r.which.add(c)
	return c
}

func (r *moveRun) parse(cmd *cobra.Command, args []string) (err error) {
	s := r.spec
	r.queue = args[0]
	s.Query, err = r.which.query(cmd)
	err = cmp.Or(cli.CheckQueueAndGroup(r.queue, s.Group),
		cli.CheckQueueAndGroup(cmp.Or(s.ToQueue, r.queue), s.ToGroup), err)
	switch {
	case err != nil:
		return err
	case s.ToQueue == "" && s.ToGroup == "":
		return cli.Usagef("name the target with --to-queue, --to-group, or both")
	case s.KeepDead && s.ToGroup == "":
		return cli.Usagef("--keep-dead needs --to-group, because a dead letter belongs to one group")
	case len(args) > 1 && (r.all || s.Query != nil):
		return cli.Usagef("addresses cannot be combined with --all or with flags that select messages")
	case len(args) == 1 && !r.all && s.Query == nil:
		return cli.Usagef("name addresses, select messages with flags such as --key, or give --all")
	}
	calls, err := bulkRequests(&tierqv1.ActOnMessagesRequest{Partition: r.in.Number}, args[1:])
	for _, call := range calls {
		part := proto.CloneOf(s)
		part.Partition, part.Addresses = call.Partition, call.Addresses
		r.parts = append(r.parts, part)
	}
	if r.detach && (r.dryRun || len(r.parts) > 1) {
		return cli.Usagef("--detach cannot be combined with --dry-run, addresses in several partitions, or more than "+
			"%d addresses", cli.MaxPage)
	}
	return err
}

func (r *moveRun) run(ctx context.Context, c *client.Client) (err error) {
	var moved uint64
	for i := 0; i < len(r.parts) && err == nil; i++ {
		var m *tierqv1.MessageMove
		m, err = c.StartMessageMove(ctx, &tierqv1.StartMessageMoveRequest{Queue: r.queue, Spec: r.parts[i]})
		if err == nil && r.detach {
			return r.app.PrintOne(moveTable(m))
		}
		if err == nil {
			m, err = followMove(ctx, r.app, c, r.queue, m)
			moved += m.GetMoved()
		}
	}
	if err != nil && moved == 0 {
		return err
	}
	if err == nil {
		defer r.noteLeftBehind(ctx, c)
	}
	t := cli.NewTable("MOVED")
	t.AddRow(moved)
	return errors.Join(r.app.PrintOne(t), err)
}

// count implements --dry-run.
func (r *moveRun) count(ctx context.Context, c *client.Client) error {
	sum := &tierqv1.CountMessageMoveResponse{}
	for _, part := range r.parts {
		n, err := c.CountMessageMove(ctx, r.queue, part)
		if err != nil {
			return err
		}
		sum.Matched, sum.BodyBytes = sum.Matched+n.Matched, sum.BodyBytes+n.BodyBytes
		sum.Held, sum.TooLarge = sum.Held+n.Held, sum.TooLarge+n.TooLarge
	}
	t := cli.NewTable("MATCHED", "BODY_BYTES", "LEASED", "TOO_LARGE")
	t.AddRow(sum.Matched, sum.BodyBytes, sum.Held, sum.TooLarge)
	defer r.warnIfNoRoom(ctx, c, sum)
	return r.app.PrintOne(t)
}

// warnIfNoRoom warns if the target is too full for all messages, in which case the move would wait.
func (r *moveRun) warnIfNoRoom(ctx context.Context, c *client.Client, sum *tierqv1.CountMessageMoveResponse) {
	if sum.Matched == 0 || cmp.Or(r.spec.ToQueue, r.queue) == r.queue {
		return
	}
	q, err := c.DescribeQueue(ctx, r.spec.ToQueue)
	if err != nil {
		return // A failure only means that the warning is left out.
	}
	if room := roomIn(q, sum.Matched, float64(sum.BodyBytes)/float64(sum.Matched)); room < sum.Matched {
		r.app.Note(fmt.Sprintf("queue %s has room for about %d of the %d messages: the move will drop nothing, and "+
			"wait until you consume from the queue or raise its limits", q.GetName(), room, sum.Matched))
	}
}

// noteLeftBehind names what a move of all messages has not taken along, because the user may delete the source next.
func (r *moveRun) noteLeftBehind(ctx context.Context, c *client.Client) {
	ctx, cancel := context.WithTimeout(ctx, cli.NoteTimeout)
	defer cancel()
	group, to := cmp.Or(r.spec.Group, queue.DefaultGroup), cmp.Or(r.spec.ToQueue, r.queue)
	whole := r.all && r.spec.Query == nil && r.in.Number == nil
	if !whole && !asksForDead(r.spec.Query) {
		return
	}
	groups, _ := c.ListGroups(ctx, r.queue)
	for _, g := range groups {
		if g.GetName() != group {
			continue
		}
		if whole && g.GetUnfinished() > 0 {
			r.app.Note(fmt.Sprintf("the group still has %d unfinished messages, which came after the move began: "+
				"stop its producers, and run the command again", g.GetUnfinished()))
		}
		if whole && g.GetDead() > 0 {
			r.app.Note(fmt.Sprintf("the group still has %d dead letters: --keep-dead moves them as dead letters, and "+
				"--state dead has them delivered", g.GetDead()))
		}
		res, _ := c.ListMovedLetters(ctx, &tierqv1.ListMovedLettersRequest{Queue: r.queue, Group: group, Count: true})
		if res.GetMatched() > 0 {
			dead, former := res.GetDeadLetterQueue(), catalog.FormerOwner{Queue: r.queue, Group: group}
			r.app.Note(fmt.Sprintf("the group has dead letters in the dead-letter queue %s, which stay there: %s "+
				"delivers them to the target", dead,
				formerRedriveAdvice(to, cmp.Or(r.spec.ToGroup, group), dead, former)))
		}
	}
}
