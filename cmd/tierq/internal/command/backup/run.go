package backup

import (
	"context"
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/node/backup"
	"github.com/tierq/tierq/queue/code"
)

func snapshotRun(a *cli.App) *cobra.Command {
	var keep int
	c := &cobra.Command{
		Use:   "run DIR",
		Short: "take an incremental backup of everything, verify it, and prune old backups; for a timer",
		Long: "Back up all queues of all tenants to a new dated directory in DIR, incrementally. The command\n" +
			"verifies the backup, points the link DIR/latest to it, and only then removes the backups beyond\n" +
			"--keep. It removes only backups that it has made of this fleet. The fleet records the backup, and\n" +
			"warns if none follows within 36 hours. A token with the role backup is enough.\n\n" +
			"If DIR/latest names the backup of another fleet, the link stays, and the exit code is 4. Remove the\n" +
			"link when you have restored that backup.\n\n" +
			"The exit code is 3 if a later run may succeed by itself, for example if a partition has no leader.",
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := checkKeep(keep); err != nil {
				return err
			}
			if cmd.Flags().Changed("tenant") {
				return cli.Usagef("--tenant: this command saves all tenants: leave the flag out")
			}
			return asOutage(withFleet(cmd.Context(), a, func(ctx context.Context, fleet backup.Fleet) error {
				return runBackup(ctx, a, fleet, args[0], keep)
			}))
		},
	}
	c.Flags().IntVar(&keep, "keep", 7,
		fmt.Sprintf("number of backups to keep, including the new one, from 1 to %d", backup.MaxKeep))
	return c
}

func checkKeep(keep int) error {
	if keep < 1 || keep > backup.MaxKeep {
		return cli.Usagef("--keep %d: keep 1 to %d backups", keep, backup.MaxKeep)
	}
	return nil
}

func runBackup(ctx context.Context, a *cli.App, fleet backup.Fleet, dir string, keep int) error {
	done, err := fleet.Run(ctx, dir, keep, a.BackupProgress("saved"))
	if done.Manifest != nil || err == nil {
		if err := a.Print(runTable(done)); err != nil {
			return err
		}
	}
	switch {
	case errors.Is(err, backup.ErrRunning):
		return cli.CheckFailed(err.Error() + ": wait until that run has ended")
	case errors.Is(err, backup.ErrDiskFull):
		return fmt.Errorf("%w: enlarge the disk, or remove old backups with `tierq snapshot prune`", err)
	case errors.Is(err, backup.ErrLatest):
		return cli.CheckFailedf("%s is saved, but %v", done.Dir, err)
	case done.Manifest != nil:
		return cli.OnCancel(err, "%s is saved, but the fleet may not have recorded the backup", done.Dir)
	}
	return cli.OnCancel(err, "%s has no new backup, and has lost none: repeat the command", dir)
}

// outageError marks an API error as temporary, so that the program exits with code 3, as for an unreachable fleet.
type outageError struct{ error }

func (e outageError) Unwrap() error { return e.error }

// IsOutage reports whether err is a transient refusal of `tierq snapshot run`. The program then exits with the code of
// an unreachable fleet, so that a timer knows that a later run may succeed.
func IsOutage(err error) bool {
	_, ok := errors.AsType[outageError](err)
	return ok
}

// asOutage wraps err in an outageError if it means that the fleet is partly down or busy. A timer that runs the backup
// retries only after such errors.
func asOutage(err error) error {
	e := code.Of(err)
	if e == nil || e.Code == code.AuthFailed || e.Code == code.TokenExpired {
		return err
	}
	if e.Code.Info().Class == code.ClassTransient {
		return outageError{err}
	}
	return err
}

func runTable(done backup.RunResult) *cli.Table {
	t := cli.NewTable("DIR", "QUEUES", "PARTITIONS", "BYTES", "WRITTEN", "REUSED", "PRUNED", "ID")
	if done.Manifest == nil {
		return t
	}
	var partitions int
	var total, reused uint64
	for _, q := range done.Manifest.Queues {
		for _, p := range q.Partitions {
			partitions, total, reused = partitions+1, total+p.TotalBytes(), reused+p.ReusedBytes
		}
	}
	t.AddRow(done.Dir, len(done.Manifest.Queues), partitions, total, total-reused, reused, len(done.Removed),
		done.Manifest.ID)
	return t
}
