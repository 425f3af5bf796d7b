package message

import (
	"cmp"
	"context"
	"errors"
	"slices"
	"strconv"
	"time"
	"unicode/utf8"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/cmd/tierq/internal/cmdline"
	"github.com/tierq/tierq/cmd/tierq/internal/view"
	"github.com/tierq/tierq/internal/advice"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
)

func deadCommand(a *cli.App) *cobra.Command {
	return cmdline.Parent("dead", "list, redrive and purge dead letters", deadList(a), deadRedrive(a), deadStatus(a),
		deadCancel(a), deadPurge(a))
}

const movedUsage = "select the dead letters that were moved to the group's dead-letter queue (DLQ), instead of those " +
	"in the group"

func deadList(a *cli.App) *cobra.Command {
	var group string
	var from uint64
	var limit uint32
	var at cli.Cursor
	var which deadFilter
	var in cli.PartitionFlag
	var moved bool
	c := &cobra.Command{
		Use:   "list QUEUE [GROUP]",
		Short: "list a group's dead letters; --json includes their bodies",
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := cli.CheckQueueAndGroup(args[0], group); err != nil {
				return err
			}
			if limit < 1 {
				return cli.Usagef("--limit %d: must be at least 1", limit)
			}
			cursorIn := in
			if moved = moved || which.dead.String() != "" || which.ofFormer(); moved {
				// The cursor is a position in the dead-letter queue, so it need not match --partition.
				cursorIn = cli.PartitionFlag{}
			}
			if err := cmp.Or(which.check(), at.Check(cursorIn, false)); err != nil {
				return err
			}
			others := &tierqv1.ListMovedLettersRequest{
				Queue: args[0], Group: group, Letters: which.selection(in, nil), FromPartition: at.Partition,
				FromAddress: at.Address,
			}
			if moved && from > 0 {
				return cli.Usagef("--moved cannot be combined with --from: continue with --cursor")
			}
			if moved {
				others.Limit = limit
				return a.WithFailFastClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
					return listMoved(ctx, a, c, others)
				})
			}
			req := &tierqv1.ListDeadLettersRequest{
				Queue: args[0], Partition: in.Number, Group: group, ReasonPrefix: which.reason, OlderThanMs: which.ms(),
				FromPartition: at.Partition, FromAddress: cmp.Or(at.Address, from),
			}
			return a.WithClient(cmd.Context(), func(ctx context.Context, c *client.Client) error {
				err := listDead(ctx, a, c, req, limit)
				if err == nil && at.Address == 0 {
					noteMoved(ctx, a, c, &which, others)
				}
				return err
			})
		},
	}
	c.Flags().StringVar(&group, "group", "", "consumer group (default: the queue's default group)")
	c.Flags().Uint64Var(&from, "from", 0, "start at this address (offset)")
	c.Flags().Uint32Var(&limit, "limit", 100, "maximum number of dead letters to list")
	c.Flags().BoolVar(&moved, "moved", false, movedUsage)
	in.Register(c, "all partitions in turn")
	which.add(c)
	at.Register(c)
	return c
}

// deadFilter holds the flags that select dead letters by reason and age, and the flag that says in which dead-letter
// queue to look.
type deadFilter struct {
	reason string
	older  time.Duration
	dead   givenName
	// The queue and group in which the moved dead letters have died, if these are not the command's own.
	formerQueue, formerGroup string
}

// ofFormer reports whether the flags select the dead letters of a former queue or group, which are all moved ones.
func (f *deadFilter) ofFormer() bool { return f.formerQueue != "" || f.formerGroup != "" }

func (f *deadFilter) add(c *cobra.Command) {
	c.Flags().StringVar(&f.reason, "reason", "", "only dead letters whose reason begins with this text")
	c.Flags().DurationVar(&f.older, "older", 0, "only messages that have been dead letters for at least this long")
	c.Flags().Var(&f.dead, "dead-letter-queue",
		"look for moved dead letters in this queue; an empty value skips them (default: the group's dead-letter queue)")
	c.Flags().StringVar(&f.formerQueue, "former-queue", "",
		"select the moved dead letters of this queue, which QUEUE has replaced, instead of the group's own")
	c.Flags().StringVar(&f.formerGroup, "former-group", "",
		"select the moved dead letters of this group, which --group has replaced, instead of the group's own")
}

func (f *deadFilter) check() error {
	if f.older < 0 || len(f.reason) > 255 {
		return cli.Usagef("--older cannot be negative, and --reason is at most 255 bytes")
	}
	if f.ofFormer() {
		return cli.CheckQueueAndGroup(cmp.Or(f.formerQueue, "any"), f.formerGroup)
	}
	return nil
}

func (f *deadFilter) ms() uint64 { return uint64(f.older.Milliseconds()) }

func listDead(
	ctx context.Context, a *cli.App, c *client.Client, req *tierqv1.ListDeadLettersRequest, limit uint32,
) error {
	rows, next, err := cli.ReadPages(limit, func(n uint32) ([]*tierqv1.DeadLetter, bool, error) {
		req.Limit = n
		res, err := c.FindDeadLetters(ctx, req)
		req.FromPartition, req.FromAddress = res.GetNextPartition(), res.GetNextAddress()
		return res.GetDeadLetters(), req.FromAddress != 0, err
	})
	if err != nil {
		return err
	}
	t := deadTable(a, req.Queue, rows)
	if next != nil {
		return a.PrintPage(t, cli.Cursor{Partition: next.Partition, Address: next.Address})
	}
	return a.Print(t)
}

// deadTable lists dead letters. Their addresses, and so their ids, are those in the queue in which they have failed.
func deadTable(a *cli.App, queue string, rows []*tierqv1.DeadLetter) *cli.Table {
	t := cli.NewTable("ADDRESS", "ATTEMPTS", "REASON", "FIRST_FAILURE", "DEAD", "BYTES", "EXPORT", "EXPORT_NUMBER")
	if a.JSON {
		t.Columns = append(t.Columns, "BODY", "BODY_BASE64")
	}
	t.Columns = append(t.Columns, "PARTITION")
	for _, d := range rows {
		t.Rows = append(t.Rows, append(deadRow(d, a.JSON), d.Partition))
		if len(d.Key) > 0 && utf8.Valid(d.Key) {
			t.AddJSONField("key", string(d.Key))
		}
		view.AddBinaryKey(t, d.Key)
		view.AddHeaders(t, d.Headers)
		t.AddJSONField("id", cli.JobID(queue, d.Partition, d.Address))
	}
	cli.AddColumnIfUsed(t, "PRIORITY", rows, (*tierqv1.DeadLetter).GetPriority)
	return t
}

func deadRow(d *tierqv1.DeadLetter, body bool) []any {
	row := []any{d.Address, d.Attempts, d.Reason, cli.Timestamp(d.FirstFailureUnixMs), cli.Timestamp(d.DeadUnixMs),
		len(d.Body), d.ExportState, d.ExportNumber}
	if body {
		row = append(row, view.BodyCells(d.Body)...)
	}
	return row
}

const deadSelectionHelp = "Select dead letters by address, with --reason or --older, or with --all."

// deadSelection holds the flags with which `dead redrive` and `dead purge` select their dead letters.
type deadSelection struct {
	deadFilter
	in          cli.PartitionFlag
	group       string
	all, dryRun bool
	from, limit uint64
	// next is the partition in which the next call continues, if no --partition is given.
	next uint32
}

func (f *deadSelection) add(c *cobra.Command) {
	fs := c.Flags()
	fs.StringVar(&f.group, "group", "", "consumer group (default: the queue's default group)")
	fs.BoolVar(&f.all, "all", false, "select all dead letters of the group")
	fs.Uint64Var(&f.from, "from", 0, "start at this address (offset)")
	fs.Uint64Var(&f.limit, "limit", 0, "maximum number of dead letters (default: no limit)")
	fs.BoolVar(&f.dryRun, "dry-run", false, "count the matching messages, and change nothing")
	f.in.Register(c, "all; required with addresses or --from if the queue has several partitions")
	f.deadFilter.add(c)
}

// args validates the arguments QUEUE [ADDRESS...], and returns the addresses. It requires addresses, a filter or --all,
// so that a forgotten argument cannot affect every dead letter.
func (f *deadSelection) args(args []string) ([]uint64, error) {
	if err := cli.CheckQueueAndGroup(args[0], f.group); err != nil {
		return nil, err
	}
	if err := f.check(); err != nil {
		return nil, err
	}
	filtered := f.reason != "" || f.older > 0
	switch {
	case len(args) == 1 && !f.all && !filtered:
		return nil, cli.Usagef("name addresses, or give --all, --reason or --older")
	case len(args) > 1 && (f.all || filtered || f.from > 0):
		return nil, cli.Usagef("addresses cannot be combined with --all, --reason, --older or --from")
	}
	var addresses []uint64
	for _, s := range args[1:] {
		n, err := strconv.ParseUint(s, 10, 64)
		if err != nil || n == 0 {
			return nil, cmp.Or(cli.RefuseJobID("address", s), cli.Usagef("address %q: must be a number from 1, see %s",
				s, advice.Command("tierq dead list %s --group %s", args[0], cmp.Or(f.group, queue.DefaultGroup))))
		}
		addresses = append(addresses, n)
	}
	return addresses, nil
}

// repeatUntilDone calls the function round repeatedly until no dead letters are left, or --limit is reached. That
// function makes one API call with its own time limit. It returns the number of dead letters that it processed, and the
// address to continue from, or 0 at the end. If a later round fails, the user is told the --from value with which to
// resume.
func repeatUntilDone(
	a *cli.App, f *deadSelection, round func(from, limit uint64) (done, next uint64, err error),
) error {
	for from, left := f.from, f.limit; ; {
		done, next, err := round(from, left)
		switch {
		case err != nil && from != f.from:
			where := ""
			if f.next > 0 {
				where = " --partition " + strconv.FormatUint(uint64(f.next), 10) + ", and then with the later " +
					"partitions"
			}
			a.Note("the command did not finish: continue with --from " + strconv.FormatUint(from, 10) + where)
			return err
		case err != nil || next == 0 || f.limit > 0 && done >= left:
			return err
		}
		if from = next; f.limit > 0 {
			left -= done
		}
	}
}

// addressesFrom returns the rest of the list that begins with the given address, in the original order. It returns the
// whole list if that address is 0.
func addressesFrom(addresses []uint64, from uint64) []uint64 {
	if i := slices.Index(addresses, from); i >= 0 {
		return addresses[i:]
	}
	return addresses
}

// startUnlessListed returns the FromAddress for a request. That is the given start address if the user has listed no
// addresses. Otherwise it is 0, because a request cannot have both a list and a start address.
func startUnlessListed(addresses []uint64, from uint64) uint64 {
	if len(addresses) > 0 {
		return 0
	}
	return from
}

func deadPurge(a *cli.App) *cobra.Command {
	var f deadSelection
	var moved bool
	c := &cobra.Command{
		Use:   "purge QUEUE [ADDRESS...]",
		Short: "delete dead letters permanently",
		Long: "Delete a group's dead letters permanently. With --moved, delete those in the group's dead-letter\n" +
			"queue (DLQ) instead.\n\n" + deadSelectionHelp,
		RunE: func(cmd *cobra.Command, args []string) error {
			addresses, err := f.args(args)
			if err != nil {
				return err
			}
			if moved = moved || f.dead.String() != "" || f.ofFormer(); moved && f.from > 0 {
				return cli.Usagef("--moved cannot be combined with --from")
			}
			purge := func(ctx context.Context, c *client.Client) (uint64, error) {
				return purgeInGroup(ctx, a, c, &f, args[0], addresses)
			}
			if moved {
				purge = func(ctx context.Context, c *client.Client) (uint64, error) {
					return f.purgeMoved(ctx, c, args[0], addresses)
				}
			}
			var n uint64
			err = a.WithFailFastClient(cmd.Context(), func(ctx context.Context, c *client.Client) (err error) {
				n, err = purge(ctx, c)
				return err
			})
			t := cli.NewTable("PURGED")
			if f.dryRun {
				t = cli.NewTable("MATCHED")
			}
			if t.AddRow(n); err != nil && n == 0 {
				return err
			}
			return errors.Join(a.PrintOne(t), err)
		},
	}
	f.add(c)
	c.Flags().BoolVar(&moved, "moved", false, movedUsage)
	return c
}

// purgeInGroup deletes the selected dead letters that are still in the group, or only counts them with --dry-run. The
// returned count is valid even after an error.
func purgeInGroup(ctx context.Context, a *cli.App, c *client.Client, f *deadSelection, name string,
	addresses []uint64) (n uint64, err error) {
	err = repeatUntilDone(a, f, func(from, limit uint64) (uint64, uint64, error) {
		res, err := c.PurgeSelected(ctx, &tierqv1.PurgeDeadLettersRequest{
			Queue: name, Partition: f.in.Number, FromPartition: f.next, Group: f.group,
			Addresses:    addressesFrom(addresses, from),
			ReasonPrefix: f.reason, OlderThanMs: f.ms(), FromAddress: startUnlessListed(addresses, from), Limit: limit,
			DryRun: f.dryRun,
		})
		if err != nil {
			return 0, 0, err
		}
		f.next, n = res.NextPartition, n+res.Purged+res.Matched
		return res.Purged + res.Matched, res.NextAddress, nil
	})
	return n, err
}
