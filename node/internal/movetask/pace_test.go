package movetask

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
)

func TestPaceKeepsTheRate(t *testing.T) {
	for _, rate := range []int{1, 3, 7, 10, 33, 500} {
		for _, stepTakes := range []time.Duration{time.Millisecond, 90 * time.Millisecond} {
			begin := time.Unix(0, 0)
			p, moved := newPace(uint32(rate), begin), 0
			for now := begin; now.Sub(begin) < time.Minute; now = now.Add(stepTakes) {
				if now.Before(p.next()) {
					now = p.next().Add(5 * time.Millisecond) // Timers are late.
				}
				n := p.allowed(now)
				p.spend(n)
				moved += n
				require.LessOrEqual(t, float64(moved), now.Sub(begin).Seconds()*float64(rate), "rate %d", rate)
			}
			require.InEpsilon(t, 60*rate, moved, 0.02, "rate %d", rate)
			require.LessOrEqual(t, p.allowed(begin.Add(time.Hour)), max(rate/4, 1), "a pause earns no flood")
		}
	}
}
