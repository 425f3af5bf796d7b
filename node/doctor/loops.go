package doctor

import (
	"slices"
	"strings"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"

	"github.com/tierq/tierq/internal/advice"
)

// Loops tells of dead letters that would come back to the queue in which they died. The fleet refuses to configure
// that, but two groups that are configured in one moment get past it.
//
// groupsOf returns the groups of any queue of the tenant, and nil for a queue that is missing. It is asked for the
// given queues and for those that they lead to, some of them several times.
func (e *Examination) Loops(tenant string, queues []string, groupsOf func(queue string) []*tierqv1.Group) {
	w := ways{groupsOf: groupsOf, ending: map[string]bool{}}
	for _, name := range queues {
		if w.all(name, func(string) bool { return false }) {
			continue // No group has a dead-letter queue.
		}
		var way []string
		if !w.all(name, w.ends) {
			way = w.back(name)
		}
		if f := e.unless(way == nil, deadLetterLoop, ofQueue(tenant, name)); f != nil {
			f.names.name = w.sender(name, way[1])
			f.say("its dead letters return to it in a loop, until they reach the limit of moves: %s: let a group "+
				"name another dead-letter queue, or none, as %s does", strings.Join(way, " -> "),
				advice.Command("tierq group configure %s %s --dead-letter-queue=", name, f.names.name))
		}
	}
}

// ways follows dead letters from queue to queue.
type ways struct {
	groupsOf func(queue string) []*tierqv1.Group
	ending   map[string]bool // the answers of ends, so that a long chain is walked once
}

// all reports whether ok holds for every dead-letter queue of a queue's groups.
func (w *ways) all(queue string, ok func(to string) bool) bool {
	fails := func(g *tierqv1.Group) bool {
		to := g.GetConfig().GetDeadLetterQueue()
		return to != "" && !ok(to)
	}
	for _, g := range w.groupsOf(queue) {
		if fails(g) || slices.ContainsFunc(g.GetPartitions(), fails) {
			return false
		}
	}
	return true
}

// ends reports whether no way from a queue leads into a loop.
func (w *ways) ends(queue string) bool {
	if _, known := w.ending[queue]; !known {
		w.ending[queue] = false // A way that gets here before the answer is known has gone round.
		w.ending[queue] = w.all(queue, w.ends)
	}
	return w.ending[queue]
}

// targets returns the dead-letter queues of a queue's groups, by name.
func (w *ways) targets(queue string) (names []string) {
	w.all(queue, func(to string) bool {
		names = append(names, to)
		return true
	})
	slices.Sort(names)
	return slices.Compact(names)
}

// sender returns a group of a queue whose dead letters go to another queue.
func (w *ways) sender(queue, to string) string {
	sends := func(g *tierqv1.Group) bool { return g.GetConfig().GetDeadLetterQueue() == to }
	for _, g := range w.groupsOf(queue) {
		if sends(g) || slices.ContainsFunc(g.GetPartitions(), sends) {
			return g.Name
		}
	}
	return ""
}

// back is the shortest way from a queue that comes back to it; nil if none does.
func (w *ways) back(queue string) []string {
	open, seen := [][]string{{queue}}, map[string]bool{}
	for len(open) > 0 {
		way := open[0]
		open = open[1:]
		for _, to := range w.targets(way[len(way)-1]) {
			next := append(slices.Clone(way), to)
			if to == queue {
				return next
			}
			if !seen[to] {
				seen[to] = true
				open = append(open, next)
			}
		}
	}
	return nil
}
