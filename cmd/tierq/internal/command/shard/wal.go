package shard

import (
	"bufio"
	"encoding/json"
	"errors"
	"io/fs"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/cmd/tierq/internal/cmdline"
	"github.com/tierq/tierq/wal"
)

func walCommand(a *cli.App) *cobra.Command {
	return cmdline.Parent("wal", "inspect a host's write-ahead log (Raft log), even while the host runs",
		walDump(a), walVerify(a), walStats(a))
}

func walDump(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "dump PATH",
		Short: "print every record of a log directory or segment file, one per line",
		RunE: cli.FileRunE(func(args []string) error {
			out := bufio.NewWriterSize(a.Out, 256<<10)
			err := wal.Dump(cli.PlainWriter(out), args[0])
			return walError(errors.Join(err, out.Flush()))
		}),
	}
}

func walVerify(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "verify PATH",
		Short: "verify every byte of a log directory; the exit code is 4 if the log is damaged",
		RunE: cli.FileRunE(func(args []string) error {
			r, err := wal.Verify(args[0])
			if err != nil {
				return walError(err)
			}
			if err := printLog(a, r); err != nil {
				return err
			}
			if n := len(r.Problems); n > 0 {
				return cli.CheckFailedf("%d problems in %s: keep a copy of it, and replace this host's replicas from "+
					"the others", n, args[0])
			}
			return nil
		}),
	}
}

func walStats(a *cli.App) *cobra.Command {
	return &cobra.Command{
		Use:   "stats PATH",
		Short: "show how much of each segment is still in use, and each replica's state",
		RunE: cli.FileRunE(func(args []string) error {
			r, err := wal.Stats(args[0])
			if err != nil {
				return walError(err)
			}
			return printLog(a, r)
		}),
	}
}

func printLog(a *cli.App, r wal.Report) error {
	if a.JSON {
		return json.NewEncoder(cli.JSONWriter(a.Out)).Encode(r)
	}
	return r.Print(cli.PlainWriter(a.Out))
}

// walError classifies an error from reading a Raft log. A damaged log becomes a cli.CheckError, and a missing path
// becomes a cli.UsageError, because the user can correct the path.
func walError(err error) error {
	var path *fs.PathError
	switch {
	case err == nil:
		return nil
	case errors.Is(err, wal.ErrCorrupt):
		return cli.CheckFailed(err.Error() + ": keep a copy of it, and replace this host's replicas from the others")
	case errors.As(err, &path) && errors.Is(err, fs.ErrNotExist):
		return cli.Usagef("%v: name the directory of a host's log", err)
	}
	return err
}
