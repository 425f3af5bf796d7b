package main

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"time"
)

// The rates of a search are steps of a ladder, 10 % apart. Step 0 is goalRate.
const (
	bottomStep = -38 // 270/s
	firstStep  = -10 // 3,860/s
	topStep    = 24  // 98,500/s
)

// probeTime is how long a probe is measured.
const probeTime = 4 * time.Second

func rateAt(step int) int { return 10 * int(math.Round(goalRate/10*math.Pow(1.1, float64(step)))) }

func stepOf(rate float64) int { return int(math.Round(math.Log(rate/goalRate) / math.Log(1.1))) }

// giveUp marks an error after which no other rate needs to be tried.
type giveUp struct{ error }

// search finds the highest rate that holds.
type search struct {
	// time is how long the rate must hold.
	time time.Duration
	// try runs a trial. It returns an error if the rate does not hold.
	try func(trial) (figures, error)

	best        figures
	last, ended error
}

// run returns the figures of the highest confirmed rate. It begins at the rate of an earlier round, unless that is 0.
func (s *search) run(earlier float64) (figures, error) {
	start, stride := firstStep, 4
	if earlier > 0 {
		start, stride = stepOf(earlier), 1
	}
	candidate := max(bottomStep, highest(start, stride, topStep, s.probe))
	highest(candidate, 1, candidate, s.confirm)
	if s.best.rate == 0 {
		return figures{}, cmp.Or(s.ended, fmt.Errorf("no rate holds; at %d/s: %w", rateAt(bottomStep), s.last))
	}
	if s.ended != nil {
		s.best.note = fmt.Sprintf("a higher rate may hold: %v", s.ended)
	}
	return s.best, nil
}

func (s *search) probe(step int) bool {
	for range 2 {
		if _, ok := s.holds(trial{rate: rateAt(step), time: min(probeTime, s.time), latePercent: 2}); ok {
			return true
		}
	}
	return false
}

func (s *search) confirm(step int) bool {
	f, ok := s.holds(trial{rate: rateAt(step), time: s.time, latePercent: 1})
	if ok {
		s.best, s.best.rate = f, float64(rateAt(step))
	}
	return ok
}

func (s *search) holds(t trial) (f figures, ok bool) {
	if s.ended != nil {
		return figures{}, false
	}
	if f, s.last = s.try(t); errors.As(s.last, &giveUp{}) {
		s.ended = s.last
	}
	return f, s.last == nil
}

// highest returns the highest step up to top that holds, or bottomStep-1 if none does. It walks away from start until
// the answer changes, doubling its stride after the second move, and then bisects. Each step that holds is higher than
// all that held before it.
func highest(start, stride, top int, holds func(step int) bool) int {
	good, bad := bottomStep-1, top+1
	for step, moves := start, 0; bad-good > 1; moves++ {
		if holds(step) {
			good = step
		} else {
			bad = step
		}
		if moves >= 2 {
			stride = min(2*stride, topStep-bottomStep)
		}
		switch {
		case bad > top:
			step = min(good+stride, top)
		case good < bottomStep:
			step = max(bad-stride, bottomStep)
		default:
			step = good + (bad-good)/2
		}
	}
	return good
}
