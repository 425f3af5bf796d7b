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

// redriveRun holds the flags and arguments of one run of `tierq dead redrive`. A redrive normally runs as a background
// task in the fleet, which covers both the group and its dead-letter queue. If that is unnecessary or impossible, the
// command redrives the dead letters in the group by direct calls.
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
			if r.ofFormer() && r.inGroupOnly() {
				return cli.Usagef("--former-queue and --former-group cannot be combined with --from or more than %d "+
					"addresses", catalog.MaxRedriveAddresses)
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

// inGroupOnly reports whether the request is one that a background redrive does not support: it has --from, or too many
// addresses. Only the dead letters that are still in the group can then be redriven.
func (r *redriveRun) inGroupOnly() bool {
	return r.from > 0 || len(r.addresses) > catalog.MaxRedriveAddresses
}

// lacksRedrives reports whether err means that the fleet cannot start a background redrive, because some hosts are too
// old, or because it has reached its limit of redrives.
func lacksRedrives(err error) bool {
	e := code.Of(err)
	return e != nil && (e.Code == code.LimitReached || connect.CodeOf(e.Cause) == connect.CodeUnimplemented)
}

// deadQueueTimeout is the time limit for a probe of the dead-letter queue. A queue that does not answer in this time is
// assumed to have no quorum.
const deadQueueTimeout = 2 * time.Second

// affectsOnlyMoved reports whether err prevents only the redrive of the moved dead letters, so that those in the group
// can still be redriven. This matters because dead letters pile up in the group exactly when the dead-letter queue has
// no quorum.
func (r *redriveRun) affectsOnlyMoved(ctx context.Context, c *client.Client, err error) bool {
	if r.ofFormer() {
		return false // No dead letter in the group is selected.
	}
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
		if found.GetMatched() == uint64(len(r.addresses)) && r.rate == 0 {
			// All listed messages are still in the group, so one direct call is enough.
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
	return errors.Join(r.printCounts(ctx, c, last.GetRedriven(), last.GetSkipped()), err)
}

// printCounts prints the outcome, and then explains it if the redrive has found nothing or has skipped dead letters.
func (r *redriveRun) printCounts(ctx context.Context, c *client.Client, redriven, skipped uint64) error {
	t := cli.NewTable("REDRIVEN", "SKIPPED")
	t.AddRow(redriven, skipped)
	switch err := r.app.PrintOne(t); {
	case err != nil || cli.IsCancelled(ctx): // The caller says how far a cancelled redrive has come.
		return err
	case redriven+skipped == 0:
		r.noteOtherOwners(ctx, c)
	case skipped > 0 && !r.ofFormer():
		noteParked(ctx, r.app, c, r.queue, r.group)
	}
	return cancelledAtNotes(ctx)
}

// runFromClient redrives the dead letters in the group by direct calls from this process, without a background redrive.
// The argument refusal is the error with which the fleet refused a background redrive, or nil if none was requested.
func (r *redriveRun) runFromClient(ctx context.Context, c *client.Client, refusal error) error {
	sum, err := r.inGroup(ctx, c, false)
	if err == nil {
		err = r.reportLeftOut(ctx, c, refusal, sum.GetRedriven())
	}
	if err != nil && sum.GetRedriven()+sum.GetSkipped() == 0 {
		return err
	}
	return errors.Join(r.printCounts(ctx, c, sum.GetRedriven(), sum.GetSkipped()), err)
}

// reportLeftOut tells the user that the dead letters in the dead-letter queue were not redriven, because the fleet has
// refused a background redrive. If no other dead letters were found, it returns the fleet's refusal as the command's
// error instead of printing a note. It does nothing if the group has no dead-letter queue.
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

// inGroup redrives the dead letters that are still in the group, or only counts them if dryRun is set. The returned
// totals are valid even after an error.
func (r *redriveRun) inGroup(ctx context.Context, c *client.Client,
	dryRun bool) (*tierqv1.RedriveDeadLettersResponse, error) {
	sum, f := &tierqv1.RedriveDeadLettersResponse{}, r.deadSelection
	if r.ofFormer() {
		return sum, nil
	}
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

// count implements --dry-run. It prints how many dead letters match, in the group and in its dead-letter queue
// together.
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
	if err = errors.Join(printMatched(r.app, matched), err); err != nil || matched > 0 {
		return err
	}
	r.noteOtherOwners(ctx, c)
	return cancelledAtNotes(ctx)
}

// warnIfNoRoom warns if the source queue is too full to take back all moved dead letters, in which case the redrive
// would wait for space. It estimates their size from the average message size in the dead-letter queue.
func (r *redriveRun) warnIfNoRoom(ctx context.Context, c *client.Client, moved uint64) {
	q, err := c.DescribeQueue(ctx, r.queue)
	if err != nil {
		return // A failure only means that the warning is left out.
	}
	var size float64
	if dead, err := c.DescribeQueue(ctx, r.deadLetterQueue(ctx, c, r.queue, r.group)); err == nil && dead.Messages > 0 {
		size = float64(dead.Bytes) / float64(dead.Messages)
	}
	if room := roomIn(q, moved, size); room < moved {
		r.app.Note(fmt.Sprintf("queue %s has room for about %d of the %d moved dead letters: the redrive will drop "+
			"nothing, and wait until you consume from the queue or raise its limits", r.queue, room, moved))
	}
}

// roomIn estimates how many of n messages a redrive or a move can store in a queue. The argument size is their average
// size, or 0 if it is not known.
func roomIn(q *tierqv1.Queue, n uint64, size float64) uint64 {
	o := queue.QueueOptions{MaxMessages: q.GetOptions().GetMaxMessages(), MaxBytes: q.GetOptions().GetMaxBytes()}
	if q.GetOptions().GetOverflow() == tierqv1.Overflow_OVERFLOW_DROP_OLDEST {
		o.Overflow = queue.OverflowDropOldest
	}
	free := func(limit, used uint64) float64 {
		return max(float64(limit)*float64(len(q.GetPartitions()))-float64(used), 0)
	}
	room := float64(n)
	messages, bytes := o.ReturnLimits()
	if messages > 0 {
		room = min(room, free(messages, q.GetMessages()))
	}
	if size > 0 {
		room = min(room, free(bytes, q.GetBytes())/size)
	}
	return uint64(room)
}

func printMatched(a *cli.App, n uint64) error {
	t := cli.NewTable("MATCHED")
	t.AddRow(n)
	return a.PrintOne(t)
}
