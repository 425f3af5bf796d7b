package home

import (
	"maps"
	"slices"

	"github.com/tierq/tierq/queue"
)

// Presence is who consumes a group at its home, at one moment.
type Presence struct {
	Leased, Waiters int
	// Consumers names those that hold or await messages, each once and in no order. "" stands for all without a name.
	Consumers []string
	// Stalled is always false: waiting messages stop no home.
	Stalled bool
}

// Presences returns the groups that have a lease or a waiting receive here. Unlike Stats, it does not
// walk the messages that a group tracks.
func (k *Keeper) Presences() map[queue.GroupID]Presence {
	var out map[queue.GroupID]Presence
	k.adoptHeld()
	for _, g := range k.list(nil) {
		if p := g.presence(); len(p.Consumers) > 0 {
			if out == nil {
				out = map[queue.GroupID]Presence{}
			}
			out[g.id] = p
		}
	}
	return out
}

func (g *group) presence() Presence {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.refresh()
	if g.led != nil && g.led.outdated() {
		g.pump() // A purged message is not in flight.
	}
	p, names := Presence{Waiters: g.waiters.n}, map[string]bool{}
	for w := g.waiters.first; w != nil; w = w.next {
		names[w.take.consumer] = true
	}
	if g.led != nil {
		p.Leased = g.led.leased
		for name, c := range g.led.holders {
			names[name] = names[name] || c.held > 0
		}
	} else {
		for _, d := range g.inheritedLeases() {
			p.Leased, names[d.Lease.Consumer] = p.Leased+1, true
		}
	}
	maps.DeleteFunc(names, func(_ string, present bool) bool { return !present })
	p.Consumers = slices.Collect(maps.Keys(names))
	return p
}

// Idle says whether no message is leased here, and nothing waits to be proposed. Receives may wait.
func (k *Keeper) Idle() bool {
	for _, g := range k.list(nil) {
		g.mu.Lock()
		busy := g.moving || g.obtaining || g.wanted > 0 || g.led != nil && (g.led.leased > 0 || !g.led.idle())
		busy = busy || g.led != nil && g.led.callsSiblings()
		g.mu.Unlock()
		if busy {
			return false
		}
	}
	return true
}
