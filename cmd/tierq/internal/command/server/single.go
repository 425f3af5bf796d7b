package server

import (
	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/node"
)

// withSingle adds --single and its related flags to `tierq serve`, so that the command can run a single server without
// a configuration file.
func withSingle(a *cli.App, c *cobra.Command) *cobra.Command {
	var single bool
	var o node.SingleOptions
	fs := c.Flags()
	fs.BoolVar(&single, "single", false,
		"run a single server without a configuration file; each message is fsynced, but not replicated")
	fs.StringVar(&o.Data, "data", "", "with --single: the directory for all data")
	fs.StringVar(&o.API, "api", cli.DefaultAddr, "with --single: the API address for clients")
	fs.StringVar(&o.Admin, "admin", "127.0.0.1:7191",
		"with --single: the address for metrics and health checks, or off")
	fs.BoolVar(&o.Insecure, "insecure", false,
		"with --single: allow --api and --admin to listen beyond loopback, without TLS or tokens")
	c.Use = "serve (--config FILE | --single --data DIR)"
	fromFile := c.RunE
	c.RunE = func(cmd *cobra.Command, args []string) error {
		if !single {
			if err := checkFileOnly(cmd); err != nil {
				return err
			}
			return fromFile(cmd, args)
		}
		switch {
		case fs.Changed("config"):
			return cli.Usagef("--single takes no --config: write `single: true` into the file, and leave --single out")
		case o.Data == "":
			return cli.Usagef("give --data: the directory in which the server stores its messages")
		}
		cfg, err := o.Config()
		if err != nil {
			return cli.Usagef("%v", node.WithFlags(err))
		}
		return runHost(cmd.Context(), a, cfg)
	}
	return c
}

// checkFileOnly validates the flags of `tierq serve` without --single. It requires --config, and refuses flags such as
// --data, because such a host takes all settings from its file.
func checkFileOnly(cmd *cobra.Command) error {
	for _, name := range []string{"data", "api", "admin", "insecure"} {
		if cmd.Flags().Changed(name) {
			return cli.Usagef("--%s is for a server without a file: add --single, or set it in the file of --config",
				name)
		}
	}
	if !cmd.Flags().Changed("config") {
		return cli.Usagef(
			"give --config: the YAML file of this host; or --single --data DIR for one server without a file")
	}
	return nil
}
