package main

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strings"

	"github.com/tierq/tierq/test/sim/internal/overlay"
)

// plant is a fault that the simulation must find. Its edit exists only in an overlay. One program has all plants, and
// PLANTED in an edit stands for the condition that the plant is the chosen one.
type plant struct {
	name string
	// scenario is the one whose seeds must find the fault.
	scenario string
	edit     overlay.Edit
}

const plantVariable = "TIERQ_SIM_PLANT"

// plantedFile joins each package that has a plant.
const plantedFile = `package %s

import ("math/rand/v2"; "os")

var planted = os.Getenv(%q)

func plantedChance(oneIn int) bool { return rand.IntN(oneIn) == 0 }
`

func checkPlant(name string) error {
	var names []string
	for _, p := range plants {
		names = append(names, p.name)
	}
	if !slices.Contains(names, name) {
		return fmt.Errorf("there is no plant %q: use one of %s", name, strings.Join(names, ", "))
	}
	return nil
}

// addPlants puts all plants into the overlay of the checkout at root.
func addPlants(files overlay.Overlay, root string) error {
	for _, p := range plants {
		e := p.edit
		e.New = strings.ReplaceAll(e.New, "PLANTED", fmt.Sprintf("planted == %q", p.name))
		if err := files.Apply(root, []overlay.Edit{e}); err != nil {
			return fmt.Errorf("adapt the plant %s to the product: %w", p.name, err)
		}
		dir := filepath.Join(root, filepath.Dir(e.File))
		files[filepath.Join(dir, "planted.go")] = fmt.Sprintf(plantedFile, filepath.Base(dir), plantVariable)
	}
	return nil
}

// findPlants runs seeds with each plant, or with the chosen one, until one fails that passes without it.
func findPlants(ctx context.Context, p *program, o options) error {
	var missed []error
	for _, plant := range plants {
		if o.plant != "" && o.plant != plant.name {
			continue
		}
		var jobs []job
		for i := range o.seeds {
			jobs = append(jobs, job{scenario: plant.scenario, seed: o.seed + uint64(i), plant: plant.name})
		}
		var first *result
		p.runAll(ctx, jobs, func(r result) bool {
			if r.Failure != "" && (first == nil || r.seed < first.seed) &&
				p.run(ctx, job{scenario: r.scenario, seed: r.seed}, false).Failure == "" {
				first = &r
			}
			return first == nil
		})
		if first == nil {
			missed = append(missed, fmt.Errorf("%d seeds do not find %s", o.seeds, plant.name))
			continue
		}
		fmt.Printf("%s is found within %d seeds: %s\n     repeat with: go run ./test/sim %s\n", plant.name,
			first.seed-o.seed+1, firstLine(first.Failure), first.flags())
	}
	return errors.Join(append(missed, ctx.Err())...)
}
