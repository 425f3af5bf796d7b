package definitions

import (
	"context"
	"maps"
	"slices"
	"strings"

	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/outbox"
	"github.com/tierq/tierq/queue"
)

// ways are the dead-letter queues that each queue will have once the file is applied.
type ways map[string][]string

// deadLetterOrder reads the groups of the file's queues and of the queues behind them, and refuses new ways of dead
// letters that no host would take. It returns the file's queues, each after its dead-letter queues. In that order no
// change meets a loop that a later change would have removed.
func (t *tenantPlanner) deadLetterOrder(ctx context.Context) (order []*queueSpec, _ error) {
	w := ways{}
	var visit func(name string) error
	visit = func(name string) (err error) {
		if _, seen := w[name]; seen {
			return nil
		}
		if t.queues[name] != nil && t.groups[name] == nil && t.fleet.reads(name) {
			if t.groups[name], err = groupsOf(ctx, t.client, name); err != nil {
				return about("queue "+name, err)
			}
		}
		w[name] = t.deadLetterQueues(name)
		for _, next := range w[name] {
			if err := visit(next); err != nil {
				return err
			}
			t.hops[name] = max(t.hops[name], t.hops[next]+1)
		}
		if q := t.specs[name]; q != nil {
			order = append(order, q)
		}
		return nil
	}
	for _, q := range t.spec.Queues {
		if err := visit(q.Name); err != nil {
			return nil, err
		}
	}
	for _, q := range order {
		for i := range q.Groups {
			t.checkWay(w, q, &q.Groups[i])
		}
	}
	return order, nil
}

// deadLetterQueues returns those that the groups of a queue will name.
func (t *tenantPlanner) deadLetterQueues(name string) []string {
	byGroup := map[string]string{}
	for _, g := range t.groups[name] {
		byGroup[g.Name] = g.Config.GetDeadLetterQueue()
	}
	for _, g := range valueOf(t.specs[name]).Groups {
		if to, named := g.value("dead_letter_queue").(string); named {
			byGroup[g.Name] = to
		}
	}
	named := slices.Compact(slices.Sorted(maps.Values(byGroup)))
	return slices.DeleteFunc(named, func(to string) bool { return to == "" })
}

// checkWay passes a way that the group has already, as the hosts do.
func (t *tenantPlanner) checkWay(w ways, q *queueSpec, g *groupSpec) {
	to, _ := g.value("dead_letter_queue").(string)
	key := g.key + ".dead_letter_queue"
	has := t.groups[q.Name][g.Name].GetConfig().GetDeadLetterQueue()
	// Only the host knows whether two hidden names are equal.
	if !queue.ValidName(to) || t.fleet.grants.Name(to) == has {
		return
	}
	switch way := w.wrongWay(q.Name, to); {
	case !t.fleet.grants.Allow(api.RoleProduce, to):
		t.refuse(key, "dead letters for queue %s take a token with the grant produce:%[1]s: use one", to)
	case t.specs[to] == nil && t.queues[to] == nil:
		t.refuse(key, "queue %q is neither in the file nor in the fleet: define it in the same tenant", to)
	case way == nil:
	case way[len(way)-1] == q.Name:
		t.refuse(key, "dead letters of queue %s would come back to it (%[1]s -> %s): name a queue that does not lead "+
			"there", q.Name, strings.Join(way, " -> "))
	default:
		t.refuse(key, "%s leads through more than %d dead-letter queues: shorten the chain",
			strings.Join(way, " -> "), outbox.MaxHops)
	}
}

// wrongWay returns a way from first that leads back to source, or is too long; nil if there is none.
func (w ways) wrongWay(source, first string) []string {
	seen := map[string]bool{}
	for open := [][]string{{first}}; len(open) > 0; open = open[1:] {
		way := open[0]
		last := way[len(way)-1]
		if last == source || len(way) > outbox.MaxHops {
			return way
		}
		if !seen[last] {
			seen[last] = true
			for _, next := range w[last] {
				open = append(open, append(slices.Clone(way), next))
			}
		}
	}
	return nil
}
