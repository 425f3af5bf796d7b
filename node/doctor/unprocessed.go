package doctor

import (
	"fmt"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// unprocessed reports each group that has lately lost unfinished messages to their TTL or to a limit, and a queue that
// has lost messages before it had a group.
func (e *Examination) unprocessed(tenant string, q *tierqv1.Queue, groups []*tierqv1.Group) {
	report := func(what string) {
		if f := e.find(messagesLost, ofQueue(tenant, q.Name)); f != nil {
			f.say("%s, the last within the hour", what)
		}
	}
	lately, lost := false, uint64(0)
	for _, p := range q.Partitions {
		lately, lost = lately || p.LostLately, lost+p.LostWithoutGroup
	}
	if lately {
		report(fmt.Sprintf("%d messages have expired or were dropped while the queue had no group", lost))
	}
	for _, g := range groups {
		if g.LostLately {
			expired, dropped := lostBy(g)
			report(fmt.Sprintf("group %s has not processed %d messages that expired and %d that were dropped",
				g.Name, expired, dropped))
		}
	}
}

// lostBy adds up a group's partitions, because a brief survey has the ends of only those that have lost messages.
func lostBy(g *tierqv1.Group) (expired, dropped uint64) {
	if len(g.Partitions) == 0 {
		return g.Ends.GetExpired(), g.Ends.GetDropped()
	}
	for _, part := range g.Partitions {
		expired, dropped = expired+part.Ends.GetExpired(), dropped+part.Ends.GetDropped()
	}
	return expired, dropped
}
