package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"syscall"
	"time"

	"github.com/tierq/tierq/test/bench/internal/bare"
)

// heapFloorBytes is allocated and never touched. The collector counts it as live, and so runs seldom. GOGC would do the
// same, but the servers inherit the environment.
const heapFloorBytes = 256 << 20

func main() {
	if len(os.Args) > 1 && os.Args[1] == natsNode {
		runNATSNode(os.Args[2:])
		return
	}
	if len(os.Args) > 1 && os.Args[1] == bareHost {
		fmt.Fprintln(os.Stderr, "bare host:", bare.Serve(os.Args[2:]))
		os.Exit(1)
	}
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	defer stop()
	if err := run(ctx, os.Args[1:]); err != nil && !errors.Is(err, flag.ErrHelp) {
		fmt.Fprintln(os.Stderr, "bench:", err)
		os.Exit(1)
	}
}

func run(ctx context.Context, args []string) error {
	o, err := parseOptions(args, os.Stderr)
	if err != nil {
		return err
	}
	rows, err := chooseRows(o)
	if err != nil {
		return err
	}
	chosen, err := chooseSystems(systems(o), o.only, os.Stdout)
	if err != nil {
		return err
	}
	dir, err := os.MkdirTemp("", "tierq-bench-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)
	if err := buildTierQ(ctx, o, chosen, dir); err != nil {
		return err
	}
	disk, err := fdatasyncP50(dir)
	if err != nil {
		return err
	}
	fmt.Printf("%d cores; fdatasync of an appended 4 KiB, P50 %s\n", runtime.NumCPU(), millis(disk))

	floor := make([]byte, heapFloorBytes)
	defer runtime.KeepAlive(floor)
	began := time.Now()
	b := newBench(o, dir, newBodies(poolBytes), os.Stdout)
	b.run(ctx, chosen, rows)
	report{results: b.results, systems: chosen, rows: rows, disk: disk}.write(os.Stdout)
	fmt.Printf("\nThe run took %v.\n", time.Since(began).Round(time.Second))
	return ctx.Err()
}

// buildTierQ builds the program into dir, unless -tierq names one or TierQ takes no part.
func buildTierQ(ctx context.Context, o *options, chosen []system, dir string) error {
	if o.tierq != "" || !hasSystem(chosen, subject, withWitness, overHTTP2) {
		return nil
	}
	o.tierq = filepath.Join(dir, "tierq")
	build := exec.CommandContext(ctx, "go", "build", "-o", o.tierq, "./cmd/tierq")
	build.Dir = filepath.Join("..", "..")
	build.Stderr = os.Stderr
	if err := build.Run(); err != nil {
		return fmt.Errorf("build tierq: %w", err)
	}
	return nil
}
