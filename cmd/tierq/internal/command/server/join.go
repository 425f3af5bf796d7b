package server

import (
	"context"
	"time"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/node"
)

// JoinCommand returns `tierq host join`, which adds the host of a local configuration file to a running fleet. Package
// fleet has the other subcommands of `tierq host`.
func JoinCommand(a *cli.App) *cobra.Command {
	var path, token, tokenFile string
	c := &cobra.Command{
		Use:   "join --config FILE --token TOKEN",
		Short: "add a new host to a running fleet",
		Long: "Add a new host to a running fleet. The command contacts the other hosts that the new host's\n" +
			"configuration file lists. The new host's data directory must be empty. The other hosts' files need\n" +
			"no change. Afterwards, start the host with `tierq serve` or `tierq witness`.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			if path == "" {
				return cli.Usagef("give --config: the YAML file of the new host")
			}
			token, err := joinToken(token, tokenFile)
			if err != nil {
				return err
			}
			a.WarnIfReadable("--token-file", tokenFile)
			cfg, err := node.LoadConfig(path)
			if err != nil {
				return configError(err)
			}
			log, err := node.NewLogger(cfg.Log)
			if err != nil {
				return cli.Usagef("%s: log: %q is not a level: use debug, info, warn or error", path, cfg.Log)
			}
			defer func() { _ = log.Sync() }()
			ctx, cancel := context.WithTimeout(cmd.Context(), a.TimeoutOr(30*time.Second))
			defer cancel()
			if err := hostError(node.Join(ctx, cfg, token, log)); err != nil {
				return cli.OnCancel(err, "host %d may have joined: repeat the command", cfg.Host)
			}
			t := cli.NewTable("HOST", "RESULT", "NEXT")
			t.AddRow(cfg.Host, "joined", "tierq "+commandOf(cfg.Self().Role)+" --config "+path)
			return a.PrintOne(t)
		},
	}
	c.Flags().StringVar(&path, "config", "", "configuration file (YAML) of the new host")
	c.Flags().StringVar(&token, "token", "", "join token from tierq host token")
	c.Flags().StringVar(&tokenFile, "token-file", "",
		"file that contains the join token; unlike --token, this keeps the token out of the process list")
	return c
}

func joinToken(token, path string) (string, error) {
	switch {
	case (token == "") == (path == ""):
		return "", cli.Usagef("give either --token or --token-file: `tierq host token --file join.token` creates " +
			"such a file")
	case token != "":
		return token, nil
	}
	token, err := node.ReadJoinToken(path)
	if err != nil {
		return "", cli.Usagef("--token-file: %v", err)
	}
	return token, nil
}
