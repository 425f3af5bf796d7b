package doctor

import (
	"time"

	"github.com/tierq/tierq/internal/advice"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

const (
	defaultGroup = "$default"
	// unusedAfter is how long a group that somebody has created may wait for its first consumer.
	unusedAfter = 10 * time.Minute
	// unreadBacklog is the backlog from which a queue is reported that nobody consumes at all. A smaller backlog may be
	// that of a dead-letter queue, which waits for a person.
	unreadBacklog = 1000
)

func hasSettled(g *tierqv1.Group) bool { return g.Acked > 0 || g.DeadTotal > 0 }

// use reports a group that nobody has ever settled: every publish adds to its backlog. worked says that some group of
// the queue has settled messages. A queue in log mode keeps its messages by its retention, and not for a group.
func (e *Examination) use(s subject, q *tierqv1.Queue, g *tierqv1.Group, worked bool) {
	age := time.Duration(g.OldestAgeMs) * time.Millisecond
	unasked := g.InFlight == 0 && g.WaitingReceives == 0 && !g.HomeUnheard
	paused := g.GetConfig().GetPaused() || q.GetOptions().GetPaused()
	isLog := q.GetOptions().GetMode() == tierqv1.QueueMode_QUEUE_MODE_LOG
	switch {
	case hasSettled(g) || g.Unfinished == 0 || !unasked || paused || isLog:
		e.pass(groupUnused)
	case worked && (g.Name == defaultGroup || age >= unusedAfter):
		if f := e.find(groupUnused, s); f != nil {
			f.say("no consumer has ever settled one of its messages, and its backlog of %d grows with every publish: "+
				"start its consumers, or, if nobody needs it, run %s",
				g.Unfinished, advice.Command("tierq group delete %s %s", q.Name, g.Name))
		}
	case g.Unfinished >= unreadBacklog && age >= unusedAfter:
		if f := e.find(groupUnread, s); f != nil {
			f.say("no consumer has ever settled a message of its queue, and %d have waited for up to %v: start its "+
				"consumers", g.Unfinished, age.Round(time.Minute))
		}
	default:
		e.pass(groupUnused)
	}
}
