package usermodel

import (
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
)

// callers covers each set of the three limits, with one partition and with several.
const callers = 16

// LimitsEpisode checks rates, in-flight limits, holds and lifts as the service sees them that the consumers call. The
// fleet is empty, and its full hosts have the first ids. The error joins the first fault of each caller.
func LimitsEpisode(ctx context.Context, fleet Fleet, seed uint64) error {
	link := dial(ctx, fleet, fleet.Client)
	defer link.hangUp()
	all := make([]*caller, callers)
	for i := range all {
		all[i] = newCaller(*link, i, rand.New(rand.NewPCG(seed, uint64(i)+1)))
	}
	each := func(step func(*caller) error) {
		var running sync.WaitGroup
		for _, c := range all {
			if c.err == nil {
				running.Go(func() { c.err = step(c) })
			}
		}
		running.Wait()
	}
	random := rand.New(rand.NewPCG(seed, 0))
	each((*caller).create)
	for round := range rounds {
		each((*caller).takeSteps)
		if cooling, ok := fleet.(Cooling); ok && round%3 == 0 {
			each((*caller).endRequests) // A lease keeps its partition running.
			cooling.Rest()
		} else if round%3 == 1 {
			link.hangUp()
			fleet.Restart(random)
			each(func(c *caller) error { c.note("hosts have restarted"); return nil })
		}
		if jump := pick(random, minutes(0, 2, 7, 16)...); jump > 0 {
			fleet.Advance(jump)
		}
	}
	return judgeCallers(fleet, all)
}

func judgeCallers(fleet Fleet, all []*caller) error {
	var faults []error
	var undecided, requests, lifted int
	for _, c := range all {
		requests, lifted = requests+len(c.service.requests[wholeGroup]), lifted+c.lifted
		if errors.Is(c.err, errUndecided) {
			undecided++
			fleet.Logf("%s is undecided: %v", c.queue, c.err)
		} else if c.err != nil {
			faults = append(faults, c.report())
		}
	}
	counts := fmt.Sprintf("callers=%d undecided=%d requests=%d lifted=%d", len(all), undecided, requests, lifted)
	if fleet.Logf("%s", counts); lifted == 0 || 2*undecided > len(all) {
		faults = append(faults, fmt.Errorf("the episode has checked too little: %s", counts))
	}
	return errors.Join(faults...)
}
