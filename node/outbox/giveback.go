package outbox

import (
	"context"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// takesBack reports whether a group delivers its waiting letters again. That is the state of an SQS queue without a
// RedrivePolicy, whose consumers cannot see a dead letter.
func takesBack(g *queue.GroupInfo) bool {
	return g.Name == queue.DefaultGroup && g.Config.DeadLetterQueue == "" && g.Config.UnlimitedAttempts
}

// giveBack redrives the letters that waited for a dead-letter queue which the group names no more.
func (s *step) giveBack(list []queue.DeadLetter) error {
	redrive := s.w.b.o.Redrive
	if redrive == nil || !takesBack(&s.group) {
		return nil
	}
	var waiting []queue.Address
	for i := range list {
		if list[i].ExportState == queue.ExportPending && len(waiting) < MaxUnresolved {
			waiting = append(waiting, list[i].Address)
		}
	}
	if len(waiting) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(s.w.b.ctx, stepTimeout)
	defer cancel()
	n, err := redrive(ctx, s.group.Name, waiting)
	if n == 0 && err == nil {
		err = code.New(code.Skipped, "dead letter %d is not back in its group yet", uint64(waiting[0]))
	}
	s.progress, s.more = s.progress || n > 0, true
	return err
}
