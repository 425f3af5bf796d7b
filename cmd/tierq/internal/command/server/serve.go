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

// hostCommand returns `tierq serve` or `tierq witness`, which run the host that a configuration file describes. The
// command refuses a file for the other role, so that a mix-up of files cannot start the wrong kind of host.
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
	graceCtx, release := untilSecondSignal()
	defer release()
	return hostError(node.RunService(ctx, graceCtx, cfg, log))
}

func commandOf(r node.Role) string {
	if r == node.RoleWitness {
		return "witness"
	}
	return "serve"
}

// configError turns an error from loading a host's configuration file into a usage error. If the file could not be read
// at all, the message also reminds the user of --config.
func configError(err error) error {
	var path *fs.PathError
	if errors.As(err, &path) {
		return cli.Usagef("%v: name the host's YAML file with --config", err)
	}
	return cli.Usagef("%v", err)
}

// hostError prefixes an error of a host with "the host cannot run". Errors that have a TierQ code, such as for a data
// directory that is in use or belongs to another host, stay unchanged, because they are printed with their own remedy.
// A cancellation also stays unchanged.
func hostError(err error) error {
	if err == nil || errors.Is(err, context.Canceled) || code.Of(err) != nil {
		return err
	}
	return fmt.Errorf("the host cannot run: %w", err)
}
