package main

import (
	"context"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
)

const (
	modulePrefix = "github.com/tierq/tierq/"
	// corePackages are those whose coverage is reported.
	corePackages = "./host,./host/catalog,./host/internal/...,./host/peer,./wal,./witness,./swarm,./queue/store," +
		"./queue/replica,./queue/home"
	// coveredPackages get counters. A program writes none unless its main package is covered too.
	coveredPackages = corePackages + ",./test/sim/scenario"
)

// coverDir returns a directory for the counters of one run, and a function that moves them to those of all runs. Runs
// cannot share a directory, because the files are named for the pid and the time, which are the same in each.
func (p *program) coverDir() (dir string, collect func(), err error) {
	all := filepath.Join(p.dir, "cover")
	if err := os.MkdirAll(all, 0o700); err != nil {
		return "", nil, err
	}
	if dir, err = os.MkdirTemp(p.dir, ""); err != nil {
		return "", nil, err
	}
	return dir, func() {
		defer os.RemoveAll(dir)
		files, _ := os.ReadDir(dir) // A run that has crashed has none.
		for _, f := range files {
			parts := strings.Split(f.Name(), ".") // covcounters.HASH.PID.TIME, or covmeta.HASH
			if len(parts) == 4 {
				parts[2] = filepath.Base(dir) // It has only digits.
			}
			to := filepath.Join(all, strings.Join(parts, "."))
			if err := os.Rename(filepath.Join(dir, f.Name()), to); err != nil {
				fmt.Fprintln(os.Stderr, "sim: the coverage lacks a run:", err)
			}
		}
	}, nil
}

// printCoverage prints the functions that no run has reached, by file, and the share of statements that were reached.
func (p *program) printCoverage(ctx context.Context, w io.Writer) error {
	counters := filepath.Join(p.dir, "cover")
	defer os.RemoveAll(counters)
	out, err := goCommand(ctx, p.root, "tool", "covdata", "func", "-i", counters,
		"-pkg", strings.ReplaceAll(corePackages, "./", modulePrefix))
	if err != nil {
		return err
	}
	fmt.Fprint(w, "functions that no run has reached:")
	last := ""
	for line := range strings.Lines(string(out)) {
		fields := strings.Fields(line) // FILE:LINE: FUNCTION PERCENT
		file, _, _ := strings.Cut(strings.TrimPrefix(fields[0], modulePrefix), ":")
		switch {
		case file == "total":
			fmt.Fprintf(w, "\nthe runs have reached %s of the statements of these packages\n", fields[2])
		case fields[2] != "0.0%":
		case file != last:
			fmt.Fprintf(w, "\n  %s: %s", file, fields[1])
			last = file
		default:
			fmt.Fprint(w, " ", fields[1])
		}
	}
	return nil
}
