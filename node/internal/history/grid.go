package history

import "time"

// tolerance is how far from the next step's time a sample may be and still count as that step. It exceeds half a step,
// so ticks that jitter around the border between two steps stay on one side of it.
const tolerance = Step * 3 / 4

// grid assigns times to steps.
type grid struct {
	newest time.Time // of the newest step; zero before the first
}

// advance moves to the step of at, and returns how many steps that is ahead: from 0 to Steps.
func (g *grid) advance(at time.Time) int {
	elapsed := at.Sub(g.newest)
	var ahead time.Duration
	switch {
	case g.newest.IsZero(), elapsed <= -Step: // Only a time without a monotonic reading moves back.
		g.newest = at
		return 1
	case elapsed >= time.Duration(Steps)*Step:
		g.newest = at
		return Steps
	case elapsed < Step-tolerance:
		return 0
	case elapsed <= Step+tolerance:
		ahead = Step
	default:
		ahead = elapsed.Round(Step)
	}
	g.newest = at.Add(ahead - elapsed) // Counting from at takes over a wall clock that was set.
	return int(ahead / Step)
}
