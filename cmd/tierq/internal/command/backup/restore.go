package backup

import (
	"context"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/node/backup"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

func snapshotRestore(a *cli.App) *cobra.Command {
	var o backup.RestoreOptions
	var replace, abort bool
	var consent cli.Consent
	c := &cobra.Command{
		Use:   "restore DIR",
		Short: "restore the queues of a backup, also while applications use the fleet",
		Long: "Restore the queues of a backup into this fleet, which may differ from the fleet that was backed up.\n" +
			"The whole backup is verified before anything is created. After a failure, repeat the command to\n" +
			"continue. The column OUTCOME says what has happened to each queue:\n\n" +
			"  created    The name was free. The queue is back as it was saved.\n" +
			"  filled     The queue existed, but had never stored a message. It has got the saved messages.\n" +
			"  left-out   The queue is in use, and was not touched. The exit code is 4.\n" +
			"  added      With --add: the queue is in use, and has got the saved messages behind its own.\n" +
			"  replaced   With --replace: the live queue and its messages were deleted. A terminal asks first.\n" +
			"  unchanged  An earlier restore of this backup has finished the queue.\n" +
			"  failed     The queue is not finished. The error says why.\n\n" +
			"A filled or added queue keeps its options, and its producers and consumers go on. In a created or\n" +
			"replaced queue, producers must register again (code 0x0012), and older receipts are invalid.\n\n" +
			"Each queue is restored into the tenant that it was saved from. A missing tenant is created with its\n" +
			"saved quotas. --tenant restores into that tenant only. A backup has no secrets, so the command\n" +
			"prints a command for each token that you must create again. A saved audit log is restored beside\n" +
			"the live one, under another name.",
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := checkRestore(o, replace, abort); err != nil {
				return err
			}
			o.Progress = a.BackupProgress("restored")
			o.Confirm = func(warnings []string) error { return consent.Ask(cmd.Context(), a, warnings...) }
			return withFleet(cmd.Context(), a, func(ctx context.Context, fleet backup.Fleet) (err error) {
				if abort {
					return cli.OnCancel(cli.BackupError(fleet.Abort(ctx, args[0], o)),
						"a part of the unfinished restore may be left: repeat the command")
				}
				if replace {
					if o.Replace, err = fleet.Replaced(ctx, args[0], o); err != nil {
						return cli.BackupError(err)
					}
				}
				return restore(ctx, a, fleet, args[0], o)
			})
		},
	}
	f := c.Flags()
	f.StringVar(&o.Queue, "queue", "", "restore only this queue of the backup")
	f.StringVar(&o.FromTenant, "from-tenant", "", "restore only the queues that this tenant has in the backup")
	f.StringVar(&o.As, "as", "", "restore a single queue under this name")
	f.BoolVar(&o.Add, "add", false, "add the saved messages to queues that are in use, and keep their live messages")
	f.BoolVar(&replace, "replace", false, "replace the existing queue of that name, and delete it; for a single queue")
	f.BoolVar(&o.Paused, "paused", false, "leave the restored groups paused, so that you can look before workers do")
	f.BoolVar(&o.DryRun, "dry-run", false, "show what would happen to each queue, and change nothing")
	consent.Register(c)
	f.BoolVar(&abort, "abort", false,
		"delete what an unfinished restore of this backup has created; give the same names as before")
	f.Uint32Var(&o.Replicas, "replicas", 0,
		"full replicas of the restored queues: 2, 3 or 5; 1 on a single server (default: as in the backup)")
	f.Uint32Var(&o.Witnesses, "witnesses", 0, "witnesses of the restored queues: 1 with --replicas 2")
	return c
}

func checkRestore(o backup.RestoreOptions, replace, abort bool) error {
	switch {
	case o.Add && replace:
		return cli.Usagef("--add keeps the live messages, and --replace deletes them: give one of the two")
	case o.DryRun && abort:
		return cli.Usagef("--dry-run: --abort has no dry run, and deletes only copies of saved messages: give one of " +
			"the two")
	}
	for _, n := range [...]string{o.As, o.Queue} {
		if n != "" {
			if err := cli.CheckName("queue", n); err != nil {
				return err
			}
		}
	}
	return nil
}

func restore(ctx context.Context, a *cli.App, fleet backup.Fleet, dir string, o backup.RestoreOptions) error {
	all, err := fleet.RestoreEach(ctx, dir, o)
	t := cli.NewTable("QUEUE", "QUEUE_ID", "PARTITIONS", "WAS_COMPLETE", "TENANT", "OUTCOME", "ADDED")
	restored := 0
	for _, r := range all {
		var added any = r.Moved
		if o.DryRun {
			added = nil
		}
		t.AddRow(r.Name, r.QueueID, r.Partitions, r.Before, r.Tenant, r.Outcome.String(), added)
		effects := &tierqv1.PreviewResponse{Loss: r.Deleted}
		if r.Warning != "" {
			effects.Warnings = []string{r.Warning}
		}
		t.AddPreview(effects)
		if r.Outcome != backup.LeftOut && r.Outcome != backup.Failed {
			restored++
		}
	}
	if len(all) > 0 || err == nil {
		if perr := a.Print(t); perr != nil {
			return perr
		}
		if o.DryRun {
			a.Note("this was a dry run: nothing was changed")
		}
	}
	if err == nil || restored > 0 && ctx.Err() == nil {
		if cancelled := listMissingTokens(ctx, a, fleet, dir, o); err == nil {
			err = cancelled
		}
	}
	if err != nil && cli.IsCancelled(ctx) {
		return fmt.Errorf("%d queues are restored: repeat the command to continue, or add --abort to remove the "+
			"unfinished queues", restored)
	}
	return cli.BackupError(err)
}
