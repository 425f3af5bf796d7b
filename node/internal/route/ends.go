package route

import (
	"fmt"

	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// ProtoEnds sorts a group's counters into the ends that users see.
func ProtoEnds(c *queue.GroupCounters) *tierqv1.GroupEnds {
	return &tierqv1.GroupEnds{
		Stored: c.Assigned, Acked: c.Acked, Dead: c.Dead + c.Exported, DeadMoved: c.Exported,
		Expired: c.Expired - c.Dropped, Dropped: c.Dropped, Removed: c.Purged + c.Cancelled, Skipped: c.Skipped,
		Unfinished: c.Unfinished,
	}
}

// sumEnds adds up the ends of all partitions. It returns nil if one is missing.
func sumEnds[Part interface{ GetEnds() *tierqv1.GroupEnds }](parts []Part) *tierqv1.GroupEnds {
	sum := &tierqv1.GroupEnds{}
	for _, part := range parts {
		e := part.GetEnds()
		if e == nil {
			return nil
		}
		sum.Stored += e.Stored
		sum.Acked += e.Acked
		sum.Dead += e.Dead
		sum.DeadMoved += e.DeadMoved
		sum.Expired += e.Expired
		sum.Dropped += e.Dropped
		sum.Removed += e.Removed
		sum.Skipped += e.Skipped
		sum.Unfinished += e.Unfinished
	}
	return sum
}

// IdleText explains a group that has no unfinished message. It calls the messages finished only if none has ended
// unprocessed.
func IdleText(e *tierqv1.GroupEnds) string {
	counts := fmt.Sprintf("%d acked, %d dead, %d moved to a dead-letter queue", e.Acked, e.Dead-e.DeadMoved,
		e.DeadMoved)
	if e.Skipped > 0 {
		counts += fmt.Sprintf(", %d skipped", e.Skipped)
	}
	unprocessed := e.Expired + e.Dropped + e.Removed
	if unprocessed == 0 {
		return "everything is finished: " + counts
	}
	return fmt.Sprintf("nothing is left to deliver, but %d messages have ended unprocessed (%d expired, %d dropped, "+
		"%d removed): %s", unprocessed, e.Expired, e.Dropped, e.Removed, counts)
}
