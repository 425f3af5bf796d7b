package backup

import (
	"errors"
	"fmt"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/node/backup"
)

func snapshotPrune(a *cli.App) *cobra.Command {
	o := backup.PruneOptions{Note: func(text string) { a.Note(text) }}
	c := &cobra.Command{
		Use:   "prune DIR",
		Short: "remove old scheduled backups without saving a new one, offline",
		Long: "Remove the backups in DIR beyond --keep, and what interrupted runs have left, for example if the disk\n" +
			"is too full for another run. The command removes only backups that `tierq snapshot run` has made of\n" +
			"the fleet whose backup DIR/latest names. It never removes that backup.",
		RunE: func(_ *cobra.Command, args []string) error {
			if err := checkKeep(o.Keep); err != nil {
				return err
			}
			dirs, err := backup.Prune(args[0], o)
			if errors.Is(err, backup.ErrRunning) {
				return cli.CheckFailed(err.Error() + ": wait until that run has ended")
			} else if err != nil {
				return cli.BackupError(err)
			}
			t := cli.NewTable("DIR", "REMOVED")
			for _, dir := range dirs {
				t.AddRow(dir, !o.DryRun)
			}
			return a.Print(t)
		},
	}
	c.Flags().IntVar(&o.Keep, "keep", 7, fmt.Sprintf("number of backups to keep, from 1 to %d", backup.MaxKeep))
	c.Flags().BoolVar(&o.DryRun, "dry-run", false, "list the backups that would be removed, and remove nothing")
	return c
}
