package main

import (
	"context"
	"fmt"
	"os/exec"
	"slices"
	"strings"
)

// job is one run of a scenario.
type job struct {
	scenario string
	seed     uint64
	at       int
	plant    string
}

// flags returns the flags of this command that repeat the job.
func (j job) flags() string {
	text := fmt.Sprintf("-scenario %s -seed %d", j.scenario, j.seed)
	if j.at > 0 {
		text += fmt.Sprint(" -at ", j.at)
	}
	if j.plant != "" {
		text += " -plant " + j.plant
	}
	return text
}

// seeded has the scenarios in which the seed chooses everything. fixed is the number of seeds in CI, and share the
// part of a soak's seeds, in thousandths.
var seeded = []struct {
	scenario     string
	fixed, share int
}{
	{"chaos", 10, 240},
	{"progress", 6, 120},
	{"features", 4, 200},
	{"fleet", 1, 200},
	{"hosts", 2, 100},
	{"rot", 2, 75},
	{"cancel", 1, 50},
	{"feature/backlog", 0, 10},
	{"model", 0, 5},
}

// CI also runs each story once, and cuts the power in every so many fsyncs of each sweep.
const fixedSweepStride = 40

// soakScenario is the name of all seeded scenarios together.
const soakScenario = "soak"

// plan returns the jobs that the options ask for.
func plan(ctx context.Context, p *program, o options) ([]job, error) {
	out, err := exec.CommandContext(ctx, p.path).Output()
	if err != nil {
		return nil, fmt.Errorf("list the scenarios: %w", err)
	}
	all := strings.Fields(string(out))
	jobsOf := func(scenario string, seeds int) (jobs []job) {
		for _, name := range all {
			for i := 0; i < seeds && strings.HasPrefix(name+"/", scenario+"/"); i++ {
				jobs = append(jobs, job{name, o.seed + uint64(i), o.at, o.plant})
			}
		}
		return jobs
	}
	jobs := jobsOf(o.scenario, o.seeds)
	for _, s := range seeded {
		switch o.scenario {
		case "":
			jobs = append(jobs, jobsOf(s.scenario, s.fixed)...)
		case soakScenario:
			jobs = append(jobs, jobsOf(s.scenario, (o.seeds*s.share+999)/1000)...)
		}
	}
	if o.scenario == "" {
		return slices.Concat(jobsOf("story", 1), jobs, p.sweep(ctx, jobsOf("sweep", 1), fixedSweepStride)), nil
	}
	switch sweeps := strings.HasPrefix(o.scenario, "sweep"); {
	case len(jobs) == 0:
		return nil, fmt.Errorf("there is no scenario %q: use one of %s", o.scenario, strings.Join(all, ", "))
	case sweeps && o.at == 0:
		return p.sweep(ctx, jobs, 1), nil
	case !sweeps && o.at > 0:
		return nil, fmt.Errorf("-at is for sweeps, and %s is none: leave the flag out", o.scenario)
	}
	return jobs, nil
}

// sweep runs each job without a power loss, and returns a job for every stride-th fsync that its operation has made. A
// job that fails even so is returned as it is.
func (p *program) sweep(ctx context.Context, uncut []job, stride int) (jobs []job) {
	p.runAll(ctx, uncut, func(r result) bool {
		if r.Failure != "" {
			jobs = append(jobs, r.job)
			return true
		}
		fmt.Printf("%s has %d fsyncs\n", r.flags(), r.SweptSyncs)
		for r.at = min(1+stride/2, r.SweptSyncs); 0 < r.at && r.at <= r.SweptSyncs; r.at += stride {
			jobs = append(jobs, r.job)
		}
		return true
	})
	return jobs
}
