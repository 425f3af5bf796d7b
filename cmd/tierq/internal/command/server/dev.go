package server

import (
	"os"
	"path/filepath"
	"regexp"
	"strings"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/node"
)

func devCommand(a *cli.App) *cobra.Command {
	var cfg node.DevConfig
	c := &cobra.Command{
		Use:   "dev",
		Short: "run a local fleet for development: two full hosts and a witness in one process",
		Long: "Run a local fleet for development: two full hosts and a witness in one process. The hosts use real\n" +
			"TCP connections on loopback, and write to disk. The first host listens on the default ports, so the\n" +
			"other commands find it without flags. Stop the fleet with Ctrl-C; its data stays in --dir.\n\n" +
			"In a container, use --api 0.0.0.0:7188 --insecure. Clients then need only that port, which you may\n" +
			"map to any number.",
		RunE: func(cmd *cobra.Command, _ []string) error {
			cfg.Out, cfg.Version = cli.PlainWriter(a.Out), a.Version
			cfg.Program, cfg.ProgramAddr = programName(os.Args[0]), cmd.Flag("addr").DefValue
			if err := cfg.Validate(); err != nil {
				return cli.Usagef("%v", node.WithFlags(err))
			}
			return hostError(node.WithFlags(node.RunDev(cmd.Context(), cfg)))
		},
	}
	fs := c.Flags()
	fs.StringVar(&cfg.Dir, "dir", "./tierq-data", "directory for the hosts' data")
	fs.StringVar(&cfg.API, "api", cli.DefaultAddr, "API address of the first host")
	fs.StringVar(&cfg.Admin, "admin", "127.0.0.1:7191",
		"admin address of the first host, for metrics and health checks")
	fs.StringVar(&cfg.BrowserAllow, "browser-allow", "",
		"additional host names and origins from which a browser may call the API (CORS), separated by commas")
	fs.BoolVar(&cfg.Insecure, "insecure", false,
		"allow --api and --admin to listen beyond loopback, without TLS or tokens")
	fs.StringVar(&cfg.Log, "log", "warn", "minimum log level on stderr: debug, info, warn or error")
	return c
}

var (
	// builtByGoRun matches the path of a program that `go run` has built, in Go's temporary directory or in its build
	// cache.
	builtByGoRun = regexp.MustCompile(`/go-build[0-9]+/b[0-9]+/exe/[^/]+$|/[0-9a-f]{2}/[0-9a-f]{64}-d/[^/]+$`)
	plainWord    = regexp.MustCompile(`^[A-Za-z0-9_./@+-]+$`)
)

// programName returns the shell command that starts this program from the working directory, for the examples that
// `tierq dev` prints. The argument is os.Args[0].
func programName(started string) string {
	if builtByGoRun.MatchString(filepath.ToSlash(started)) {
		if _, err := os.Stat("cmd/tierq/main.go"); err == nil {
			return "go run ./cmd/tierq"
		}
	}
	if plainWord.MatchString(started) {
		return started
	}
	return "'" + strings.ReplaceAll(started, "'", `'\''`) + "'"
}
