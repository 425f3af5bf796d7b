package main

import (
	"bytes"
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/exec"
	"os/signal"
	"path/filepath"
	"runtime"
	"slices"
	"syscall"
	"time"

	"github.com/tierq/tierq/test/bench/internal/bare"
)

// heapFloorBytes is allocated and never touched. The collector counts it as live, and so runs seldom. GOGC would do the
// same, but the servers inherit the environment.
const heapFloorBytes = 256 << 20

// touchHeap makes the kernel map the memory that the load's garbage will take. Otherwise the first rows of a process
// pay for the page faults, and the older client has a new process in each turn.
func touchHeap() {
	runtime.KeepAlive(bytes.Repeat([]byte{1}, heapFloorBytes+poolBytes)) // Garbage grows as large as the live heap.
	runtime.GC()
}

func main() {
	if len(os.Args) > 1 && os.Args[1] == natsNode {
		runNATSNode(os.Args[2:])
		return
	}
	if len(os.Args) > 1 && os.Args[1] == bareHost {
		fmt.Fprintln(os.Stderr, "bare host:", bare.Serve(os.Args[2:]))
		os.Exit(1)
	}
	if len(os.Args) > 2 && os.Args[1] == delayLine {
		fmt.Fprintln(os.Stderr, "delay line:", runDelayLine(os.Args[2]))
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
	if o.turnPart != "" {
		rows = slices.DeleteFunc(rows, func(r row) bool { return r.part != o.turnPart })
	}
	if o.rtt > 0 && os.Getenv(inNamespace) == "" {
		return runInNamespace(args)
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
	if o.oldSource != "" && hasSystem(chosen, older) {
		if err := buildOldLoad(ctx, o, dir); err != nil {
			return err
		}
	}
	disk, err := fdatasyncP50(dir)
	if err != nil {
		return err
	}
	fmt.Printf("%d cores; fdatasync of an appended 4 KiB, P50 %s\n", runtime.NumCPU(), millis(disk))

	if o.rtt > 0 {
		stop, err := delayLoopback(o.rtt)
		if err != nil {
			return err
		}
		defer stop()
		fmt.Printf("every round trip takes %v longer\n", o.rtt)
	}

	floor := make([]byte, heapFloorBytes)
	defer runtime.KeepAlive(floor)
	began := time.Now()
	b := newBench(o, dir, newBodies(poolBytes), os.Stdout)
	touchHeap()
	b.run(ctx, chosen, rows)
	if o.resultsFile != "" {
		return errors.Join(ctx.Err(), b.writeTurn(rows))
	}
	report{results: b.results, systems: chosen, rows: rows, disk: disk}.write(os.Stdout)
	fmt.Printf("\nThe run took %v.\n", time.Since(began).Round(time.Second))
	return ctx.Err()
}

// buildTierQ builds the program into dir as the release does, unless -tierq names one or TierQ takes no part.
func buildTierQ(ctx context.Context, o *options, chosen []system, dir string) error {
	if o.tierq != "" || !hasSystem(chosen, subject, withWitness, overHTTP2, inOneGiB) {
		return nil
	}
	o.tierq = filepath.Join(dir, "tierq")
	build := exec.CommandContext(ctx, "go", "build", "-trimpath", "-ldflags=-s -w", "-o", o.tierq, "./cmd/tierq")
	build.Dir, build.Env = filepath.Join("..", ".."), append(os.Environ(), "CGO_ENABLED=0")
	build.Stderr = os.Stderr
	if err := build.Run(); err != nil {
		return fmt.Errorf("build tierq: %w", err)
	}
	return nil
}
