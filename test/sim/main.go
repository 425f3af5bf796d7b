// Command sim builds the simulation of whole fleets, and runs its scenarios, each in a process of its own.
// docs/testing.md describes the simulation.
//
//	go run ./test/sim                                  # the fixed set of CI
//	go run ./test/sim -scenario chaos -seed 7          # one run, with its timeline
//	go run ./test/sim -scenario chaos -seed 1 -seeds 50
package main

import (
	"context"
	"errors"
	"flag"
	"fmt"
	"os"
	"os/signal"
	"runtime"
)

type options struct {
	scenario, plant, dir    string
	seed                    uint64
	seeds, at, repeat, jobs int
	verbose, cover, plants  bool
}

func main() {
	var o options
	flag.StringVar(&o.scenario, "scenario", "", "a scenario such as chaos or sweep/wake, a family such as sweep or "+
		"story, or soak, which divides the seeds among the main scenarios; without it, the fixed set of CI runs")
	flag.Uint64Var(&o.seed, "seed", 1, "the first seed")
	flag.IntVar(&o.seeds, "seeds", 1, "the number of seeds")
	flag.IntVar(&o.at, "at", 0, "the one fsync in which a sweep cuts the power, from 1; 0 means each in turn")
	flag.IntVar(&o.repeat, "repeat", 1, "run everything so many times, and fail unless the traces are equal")
	flag.IntVar(&o.jobs, "jobs", runtime.NumCPU(), "the number of runs at a time; each may take 1 GB")
	flag.BoolVar(&o.verbose, "v", false, "add the hosts' logs, each message and the stacks to the timeline")
	flag.BoolVar(&o.cover, "cover", false, "list the functions of the core packages that no run has reached")
	flag.BoolVar(&o.plants, "plants", false, "plant each known fault in turn, and fail unless -seeds seeds find it")
	flag.StringVar(&o.plant, "plant", "", "run with one planted fault; with -plants, look for that fault only")
	flag.StringVar(&o.dir, "dir", "", "keep the program and the timelines of failed runs in this directory")
	flag.Parse()
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt)
	err := run(ctx, o)
	if stop(); err != nil {
		fmt.Fprintln(os.Stderr, "sim:", err)
		os.Exit(1)
	}
}

func (o options) validate() error {
	switch {
	case flag.NArg() > 0:
		return fmt.Errorf("%q is no flag: name a scenario with -scenario", flag.Arg(0))
	case o.seeds < 1 || o.repeat < 1 || o.jobs < 1 || o.at < 0:
		return errors.New("-seeds, -repeat and -jobs must be at least 1, and -at at least 0")
	case o.cover && (o.plants || o.plant != ""):
		return errors.New("-cover cannot measure planted faults: leave one flag out")
	case o.plant != "":
		return checkPlant(o.plant)
	}
	return nil
}

func run(ctx context.Context, o options) (err error) {
	if err := o.validate(); err != nil {
		return err
	}
	if o.dir == "" {
		if o.dir, err = os.MkdirTemp("", "tierq-sim-"); err != nil {
			return err
		}
		defer os.RemoveAll(o.dir)
	}
	p, err := build(ctx, o)
	if err != nil {
		return err
	}
	if o.plants {
		return findPlants(ctx, p, o)
	}
	runs, err := plan(ctx, p, o)
	if err != nil {
		return err
	}
	report := newReport(os.Stdout, len(runs) == 1)
	p.runAll(ctx, runs, func(r result) bool { report.add(r); return true })
	if o.cover {
		err = p.printCoverage(ctx, os.Stdout)
	}
	return errors.Join(ctx.Err(), err, report.finish())
}
