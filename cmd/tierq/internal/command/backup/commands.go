// Package backup implements `tierq snapshot`, which saves, lists, verifies and restores backups. Package node/backup
// does the work and defines the format. This package has the flags, the output, and the advice after a failure.
package backup

import (
	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
)

// Commands returns the top-level command snapshot.
func Commands(a *cli.App) []*cobra.Command {
	return []*cobra.Command{snapshotCommand(a)}
}
