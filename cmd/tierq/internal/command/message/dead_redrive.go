package message

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"connectrpc.com/connect"
	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

// redriveRun is one run of `dead redrive`.
type redriveRun struct {
	app *cli.App
	deadSelection
	rate      uint32
	detach    bool
	queue     string
	addresses []uint64
}

func deadRedrive(a *cli.App) *cobra.Command {
	r := &redriveRun{app: a}
	c := &cobra.Command{
		Use:   "redrive QUEUE [ADDRESS...]",
		Short: "redeliver dead letters, including those in the group's dead-letter queue",
		Long: "Redeliver dead letters to their group, including those that were moved to the group's dead-letter\n" +
			"queue (DLQ). Each message's attempt count starts again.\n\n" + deadSelectionHelp,
		RunE: func(cmd *cobra.Command, args []string) (err error) {
			if r.addresses, err = r.args(args); err != nil {
				return err
			}
			if r.queue = args[0]; r.detach && (r.dryRun || r.inGroupOnly()) {
				return cli.Usagef("--detach cannot be combined with --dry-run, --from or more than %d addresses",
					catalog.MaxRedriveAddresses)
			}
			return a.WithFailFastClient(cmd.Context(), r.run)
		},
	}
	r.add(c)
	c.Flags().Lookup("from").Usage = "start at this address (offset), and skip the dead-letter queue"
	c.Flags().Uint32Var(&r.rate, "rate", 0, "maximum number of messages to redrive per second (default: no limit)")
	c.Flags().BoolVar(&r.detach, "detach", false, "start the redrive, and do not wait for it to finish")
	return c
}

// inGroupOnly says that the fleet has no redrive for what is asked.
func (r *redriveRun) inGroupOnly() bool {
	return r.from > 0 || len(r.addresses) > catalog.MaxRedriveAddresses
}

// lacksRedrives says whether a refusal comes from a fleet that is not wholly upgraded, or has no room for a redrive.
func lacksRedrives(err error) bool {
	e := code.Of(err)
	return e != nil && (e.Code == code.LimitReached || connect.CodeOf(e.Cause) == connect.CodeUnimplemented)
}

// deadQueueTimeout is how long a dead-letter queue gets to show that it has a quorum.
const deadQueueTimeout = 2 * time.Second

// affectsOnlyMoved says whether a failure concerns only the moved letters. Letters gather in the group just when the
// dead-letter queue has no quorum.
func (r *redriveRun) affectsOnlyMoved(ctx context.Context, c *client.Client, err error) bool {
	if e := code.Of(err); e == nil || lacksRedrives(err) || e.Code.Info().Class == code.ClassPermanent {
		return lacksRedrives(err)
	}
	brief, cancel := context.WithTimeout(ctx, deadQueueTimeout)
	defer cancel()
	dead := r.deadLetterQueue(brief, c, r.queue, r.group)
	if dead == "" || dead == api.HiddenQueue {
		return dead != ""
	}
	_, err = c.ListGroups(brief, dead)
	return err != nil && !code.Is(err, code.UnknownQueue) && ctx.Err() == nil
}

func (r *redriveRun) run(ctx context.Context, c *client.Client) error {
	if r.dryRun {
		return r.count(ctx, c)
	}
	if len(r.addresses) > 0 && !r.detach && !r.inGroupOnly() {
		found, err := r.inGroup(ctx, c, true)
		if err != nil {
			return err
		}
		if found.GetMatched() == uint64(len(r.addresses)) && r.rate == 0 { // One call does it.
			return r.runFromClient(ctx, c, nil)
		}
	}
	if r.inGroupOnly() {
		return r.runFromClient(ctx, c, nil)
	}
	started, err := c.StartRedrive(ctx, &tierqv1.StartRedriveRequest{
		Queue: r.queue, Group: r.group, Letters: r.selection(r.deadSelection.in, r.addresses), Limit: r.limit,
		RatePerSecond: r.rate,
	})
	switch {
	case !r.detach && r.affectsOnlyMoved(ctx, c, err):
		return r.runFromClient(ctx, c, err)
	case err != nil:
		return err
	case r.detach:
		return r.app.PrintOne(redriveTable(started))
	}
	last, err := followRedrive(ctx, r.app, c, r.queue, started)
	if err = cmp.Or(err, outcomeOf(last)); err != nil && last.GetRedriven()+last.GetSkipped() == 0 {
		return err
	}
	return errors.Join(r.printCounts(last.GetRedriven(), last.GetSkipped()), err)
}

func (r *redriveRun) printCounts(redriven, skipped uint64) error {
	t := cli.NewTable("REDRIVEN", "SKIPPED")
	t.AddRow(redriven, skipped)
	return r.app.PrintOne(t)
}

// runFromClient redrives the letters in the group by calls of this process. refusal is why the fleet does not do so.
func (r *redriveRun) runFromClient(ctx context.Context, c *client.Client, refusal error) error {
	sum, err := r.inGroup(ctx, c, false)
	if err == nil {
		err = r.reportLeftOut(ctx, c, refusal, sum.GetRedriven())
	}
	if err != nil && sum.GetRedriven()+sum.GetSkipped() == 0 {
		return err
	}
	return errors.Join(r.printCounts(sum.GetRedriven(), sum.GetSkipped()), err)
}

// reportLeftOut tells of a refusal that has kept moved letters out. It is an error if no other letter was found.
func (r *redriveRun) reportLeftOut(ctx context.Context, c *client.Client, refusal error, found uint64) error {
	if refusal == nil {
		return nil
	}
	dead := r.deadLetterQueue(ctx, c, r.queue, r.group)
	if dead == "" {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, deadQueueTimeout)
	defer cancel()
	if dead != api.HiddenQueue {
		q, err := c.DescribeQueue(ctx, dead)
		if err == nil && lacksRedrives(refusal) && q.GetMessages() == 0 || code.Is(err, code.UnknownQueue) {
			return nil
		}
	}
	if found == 0 {
		return refusal
	}
	r.app.Note(fmt.Sprintf("the messages in the dead-letter queue %s are left out: %s", dead, code.Of(refusal).Text))
	return nil
}

// inGroup redrives or counts the letters that lie in the group itself. The sum also holds after an error.
func (r *redriveRun) inGroup(ctx context.Context, c *client.Client,
	dryRun bool) (*tierqv1.RedriveDeadLettersResponse, error) {
	sum, f := &tierqv1.RedriveDeadLettersResponse{}, r.deadSelection
	err := repeatUntilDone(r.app, &f, func(from, limit uint64) (uint64, uint64, error) {
		res, err := c.RedriveSelected(ctx, &tierqv1.RedriveDeadLettersRequest{
			Queue: r.queue, Partition: f.in.Number, FromPartition: f.next, Group: f.group,
			Addresses: addressesFrom(r.addresses, from), FromAddress: startUnlessListed(r.addresses, from),
			ReasonPrefix: f.reason,
			OlderThanMs:  f.ms(), Limit: limit, RatePerSecond: r.rate, DryRun: dryRun,
		})
		if err != nil {
			return 0, 0, err
		}
		f.next, sum.Matched = res.NextPartition, sum.Matched+res.Matched
		sum.Redriven, sum.Skipped = sum.Redriven+res.Redriven, sum.Skipped+res.Skipped
		return res.Redriven + res.Skipped + res.Matched, res.NextAddress, nil
	})
	return sum, err
}

// count is the dry run.
func (r *redriveRun) count(ctx context.Context, c *client.Client) error {
	sum, err := r.inGroup(ctx, c, true)
	matched := sum.GetMatched()
	if err == nil && !r.inGroupOnly() && (r.limit == 0 || matched < r.limit) {
		var moved uint64
		moved, err = r.countMoved(ctx, c, r.queue, r.addresses, r.limit-min(r.limit, matched))
		if matched += moved; r.affectsOnlyMoved(ctx, c, err) {
			err = r.reportLeftOut(ctx, c, err, matched)
		} else if err == nil && moved > 0 {
			r.warnIfNoRoom(ctx, c, moved)
		}
	}
	if err != nil && matched == 0 {
		return err
	}
	return errors.Join(printMatched(r.app, matched), err)
}

// warnIfNoRoom says if moved letters would wait for room. Their size is taken to be the mean of the dead-letter queue.
func (r *redriveRun) warnIfNoRoom(ctx context.Context, c *client.Client, moved uint64) {
	q, err := c.DescribeQueue(ctx, r.queue)
	if err != nil {
		return // The count stands without the hint.
	}
	o := queue.QueueOptions{MaxMessages: q.GetOptions().GetMaxMessages(), MaxBytes: q.GetOptions().GetMaxBytes()}
	if q.GetOptions().GetOverflow() == tierqv1.Overflow_OVERFLOW_DROP_OLDEST {
		o.Overflow = queue.OverflowDropOldest
	}
	free := func(limit, used uint64) float64 {
		return max(float64(limit)*float64(len(q.GetPartitions()))-float64(used), 0)
	}
	room := float64(moved)
	messages, bytes := o.ReturnLimits()
	if messages > 0 {
		room = min(room, free(messages, q.GetMessages()))
	}
	if dead, err := c.DescribeQueue(ctx, r.deadLetterQueue(ctx, c, r.queue, r.group)); err == nil && dead.Bytes > 0 {
		room = min(room, free(bytes, q.GetBytes())*float64(dead.Messages)/float64(dead.Bytes))
	}
	if room < float64(moved) {
		r.app.Note(fmt.Sprintf("queue %s has room for about %d of the %d moved dead letters: the redrive will drop "+
			"nothing, and wait until you consume from the queue or raise its limits",
			r.queue, uint64(room), moved))
	}
}

func printMatched(a *cli.App, n uint64) error {
	t := cli.NewTable("MATCHED")
	t.AddRow(n)
	return a.PrintOne(t)
}
