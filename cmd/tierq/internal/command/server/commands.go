// Package server implements the commands that set up and run hosts on this machine. `tierq serve`, `witness` and `dev`
// run hosts until a signal stops them. `tierq init` writes the files of a new fleet, `config check` validates a host's
// file, and `host join` adds a new host to a fleet.
//
// Package node is the host itself. This package has only the flags, the signals and the error messages.
package server

import (
	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
)

// Commands returns the top-level commands dev, init, serve, witness and config.
func Commands(a *cli.App) []*cobra.Command {
	return []*cobra.Command{
		devCommand(a),
		initCommand(a),
		serveCommand(a),
		witnessCommand(a),
		configCommand(a),
	}
}
