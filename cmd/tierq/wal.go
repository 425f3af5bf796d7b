package main

import (
	"bufio"
	"encoding/json"
	"errors"
	"io/fs"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/wal"
)

func walCommand(a *app) *cobra.Command {
	return parent("wal", "inspect a host's write-ahead log (Raft log), even while the host runs",
		walDump(a), walVerify(a), walStats(a))
}

func walDump(a *app) *cobra.Command {
	return &cobra.Command{
		Use:   "dump PATH",
		Short: "print every record of a log directory or segment file, one per line",
		RunE: readingFiles(func(args []string) error {
			out := bufio.NewWriterSize(a.out, 256<<10)
			err := wal.Dump(plainWriter(out), args[0])
			return walError(errors.Join(err, out.Flush()))
		}),
	}
}

func walVerify(a *app) *cobra.Command {
	return &cobra.Command{
		Use:   "verify PATH",
		Short: "verify every byte of a log directory; the exit code is 4 if the log is damaged",
		RunE: readingFiles(func(args []string) error {
			r, err := wal.Verify(args[0])
			if err != nil {
				return walError(err)
			}
			if err := a.printLog(r); err != nil {
				return err
			}
			if n := len(r.Problems); n > 0 {
				return checkFailedf("%d problems in %s: keep a copy of it, and replace this host's replicas from the "+
					"others", n, args[0])
			}
			return nil
		}),
	}
}

func walStats(a *app) *cobra.Command {
	return &cobra.Command{
		Use:   "stats PATH",
		Short: "show how much of each segment is still in use, and each replica's state",
		RunE: readingFiles(func(args []string) error {
			r, err := wal.Stats(args[0])
			if err != nil {
				return walError(err)
			}
			return a.printLog(r)
		}),
	}
}

func (a *app) printLog(r wal.Report) error {
	if a.json {
		return json.NewEncoder(jsonWriter(a.out)).Encode(r)
	}
	return r.Print(plainWriter(a.out))
}

// walError tells a wrong path, which the user can mend, from a damaged log.
func walError(err error) error {
	var path *fs.PathError
	switch {
	case err == nil:
		return nil
	case errors.Is(err, wal.ErrCorrupt):
		return checkFailed(err.Error() + ": keep a copy of it, and replace this host's replicas from the others")
	case errors.As(err, &path) && errors.Is(err, fs.ErrNotExist):
		return usagef("%v: name the directory of a host's log", err)
	}
	return err
}
