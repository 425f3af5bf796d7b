//go:build sim && linux && amd64

// Command scenario runs one simulation: unchanged hosts and the Go client, on simulated machines and virtual time. It
// prints the timeline and the outcome. The command in test/sim builds and starts it.
package main

import (
	"flag"
	"fmt"
	"log"
	"maps"
	"slices"

	"github.com/tierq/tierq/test/sim/internal/machine"
)

// scenarios returns all scenarios by name. A scenario runs on the users' machine, and has passed if it returns.
func scenarios() map[string]func(*run) {
	all := map[string]func(*run){"chaos": chaos, "progress": progress, "model": model, "hosts": anyProcedure,
		"features": anyFeatures, "cancel": cancels, "rot": anyDamage}
	for name := range procedures {
		all["procedure/"+name] = func(r *run) { withProcedure(r, name) }
	}
	for name := range features {
		all["feature/"+name] = func(r *run) { withFeatures(r, name) }
	}
	for name := range damages {
		all["damage/"+name] = func(r *run) { withDamage(r, name) }
	}
	maps.Copy(all, largeScenarios)
	for name, prepare := range sweeps {
		all["sweep/"+name] = func(r *run) { sweep(r, prepare) }
	}
	sets := []map[string]func(*run){
		stories, grayStories, bootClockStories, standbyStories, revocationStories, referenceStories,
	}
	for _, set := range sets {
		for name, story := range set {
			all["story/"+name] = story
		}
	}
	return all
}

func main() {
	var o options
	name := flag.String("scenario", "", "the scenario to run; without one, all are listed")
	flag.Uint64Var(&o.seed, "seed", 1, "decides every choice")
	flag.IntVar(&o.at, "at", 0, "the fsync in which a sweep cuts the power, from 1; with 0 it only counts the fsyncs")
	flag.BoolVar(&o.verbose, "v", false, "print the logs of hosts and clients, and each message, too")
	flag.Parse()
	switch scenario := scenarios()[*name]; {
	case *name == "":
		for _, name := range slices.Sorted(maps.Keys(scenarios())) {
			fmt.Println(name)
		}
	case scenario == nil:
		log.Fatalf("there is no scenario %q", *name)
	default:
		machine.Run(o.seed, func(w *machine.World) { newRun(w, o).play(scenario) })
	}
}
