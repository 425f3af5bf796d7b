// Package fleet implements the commands that show and change the hosts of a running fleet: `tierq status`, `host`,
// `rebalance`, `replicate`, `leader` and `events`.
//
// The fleet itself carries out long operations such as a drain. The commands only start an operation and poll its
// progress, so a user can stop a command and run it again later.
package fleet

import (
	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
)

// Commands returns the top-level commands status, host, rebalance, replicate, leader and events. The caller supplies
// the subcommand `host join`, because that command belongs to package server.
func Commands(a *cli.App, join *cobra.Command) []*cobra.Command {
	return []*cobra.Command{
		statusCommand(a),
		hostGroupCommand(a, join),
		rebalanceCommand(a),
		replicateCommand(a),
		leaderCommand(a),
		eventsCommand(a),
	}
}
