package server

import (
	"context"
	"errors"
	"fmt"
	"io/fs"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/internal/advice"
	"github.com/tierq/tierq/node"
	"github.com/tierq/tierq/queue/code"
)

func serveCommand(a *cli.App) *cobra.Command {
	const short = "run a full host (broker) of a fleet, or a single server"
	return withSingle(a, hostCommand(a, "serve", short, node.RoleFull))
}

func witnessCommand(a *cli.App) *cobra.Command {
	return hostCommand(a, "witness", "run a witness host, which votes but stores no messages", node.RoleWitness)
}

// hostCommand runs the host that a file describes. The command names the role so that nobody starts a host as what it is
// not by taking the wrong file.
func hostCommand(a *cli.App, use, short string, role node.Role) *cobra.Command {
	var path string
	c := &cobra.Command{
		Use:   use + " --config FILE",
		Short: short,
		RunE: func(cmd *cobra.Command, _ []string) error {
			if path == "" {
				return cli.Usagef("give --config: the YAML file of this host")
			}
			cfg, err := node.LoadConfig(path)
			if err != nil {
				return configError(err)
			}
			if have := cfg.Self().Role; have != role {
				return cli.Usagef("%s: host %d is a %s host: start it with %s", path, cfg.Host, have,
					advice.Command("tierq %s --config %s", commandOf(have), path))
			}
			return runHost(cmd.Context(), a, cfg)
		},
	}
	c.Flags().StringVar(&path, "config", "", "configuration file (YAML) of this host")
	return c
}

// runHost runs the host of a valid configuration until ctx ends.
func runHost(ctx context.Context, a *cli.App, cfg node.Config) error {
	cfg.Version = a.Version
	log, err := node.NewLogger(cfg.Log)
	if err != nil {
		return cli.Usagef("log: %q is not a level: use debug, info, warn or error", cfg.Log)
	}
	defer func() { _ = log.Sync() }()
	patience, release := untilSecondSignal()
	defer release()
	return hostError(node.RunService(ctx, patience, cfg, log))
}

func commandOf(r node.Role) string {
	if r == node.RoleWitness {
		return "witness"
	}
	return "serve"
}

// configError tells a file that cannot be read from one that is wrong: both are for the user to fix.
func configError(err error) error {
	var path *fs.PathError
	if errors.As(err, &path) {
		return cli.Usagef("%v: name the host's YAML file with --config", err)
	}
	return cli.Usagef("%v", err)
}

// hostError keeps a host's own refusals (a directory in use, another host's data) one line with the code's remedy.
func hostError(err error) error {
	if err == nil || errors.Is(err, context.Canceled) || code.Of(err) != nil {
		return err
	}
	return fmt.Errorf("the host cannot run: %w", err)
}
