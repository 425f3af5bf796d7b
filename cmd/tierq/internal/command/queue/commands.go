// Package queue implements `tierq queue`, which creates, configures, grows, purges and deletes queues. It also
// implements `tierq apply` and `tierq export`, which manage queues and their groups and tenants through a YAML file of
// definitions.
//
// A queue's layout is its number of full replicas and witnesses. A growth adds partitions to a queue. The fleet carries
// out both kinds of change in the background, and the commands poll their progress.
package queue

import (
	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
)

// Commands returns the top-level commands queue, apply and export.
func Commands(a *cli.App) []*cobra.Command {
	return []*cobra.Command{queueCommand(a), applyCommand(a), exportCommand(a)}
}
