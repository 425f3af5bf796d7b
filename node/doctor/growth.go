package doctor

import (
	"fmt"
	"time"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"

	"github.com/tierq/tierq/internal/advice"
)

// growthStands is how long a growth may be under way before the doctor doubts it: it takes seconds.
const growthStands = time.Minute

// Growths checks that the growths of a queue, of which there may be none, do not stand still.
func (e *Examination) Growths(tenant, queue string, gs []*tierqv1.Growth) {
	if len(gs) == 0 {
		e.pass(growthStalled)
	}
	for _, g := range gs {
		stands := time.Duration(g.GetForMs())*time.Millisecond >= growthStands
		if f := e.unless(!stands, growthStalled, ofQueue(tenant, queue)); f != nil {
			f.say("%s", GrowthText(g))
		}
	}
}

// GrowthText is a growth as a sentence.
func GrowthText(g *tierqv1.Growth) string {
	text := fmt.Sprintf("it grows from %d to %d partitions and is in the phase %s",
		g.GetFrom(), g.GetTo(), g.GetPhase())
	if ms := g.GetForMs(); ms > 0 {
		text += fmt.Sprintf(", for %v", (time.Duration(ms) * time.Millisecond).Round(time.Second))
	}
	if g.GetWaits() != "" {
		text += ": " + g.GetWaits()
	}
	if g.GetPhase() != "last-look" {
		text += " (" + advice.Command("tierq queue grow %s --cancel", g.GetQueue()) + " cancels that)"
	}
	return text
}
