// Package group implements `tierq group`, which creates, configures and inspects consumer groups. Its subcommands also
// show a group's lag, explain why messages are not delivered, lift holds, and claim messages from idle consumers.
package group

import (
	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
)

// Commands returns the top-level command group.
func Commands(a *cli.App) []*cobra.Command {
	return []*cobra.Command{groupCommand(a)}
}
