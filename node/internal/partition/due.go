package partition

import (
	"fmt"
	"strings"
	"time"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/home"
)

// checkDue refuses a publish with a message that would be due later than the queue allows.
func (p *Partition) checkDue(o *queue.QueueOptions, pub *queue.Publish, delays []time.Duration) error {
	for i, delay := range delays {
		if wait := uint64(delay.Milliseconds()); tooLate(o, wait) {
			return dueTooLate(o, wait, fmt.Sprintf("messages[%d].delay_ms: %d (%s)", i, wait, span(wait)))
		}
	}
	var now queue.Stamp
	for i := range pub.Messages {
		due := pub.Messages[i].VisibleAt
		if due == 0 {
			continue
		}
		if now == 0 {
			if now = p.raft.Stamp(); now == 0 {
				return code.New(code.ClockSkew, "")
			}
		}
		if wait := uint64(due - min(due, now)); tooLate(o, wait) {
			return dueTooLate(o, wait, fmt.Sprintf("messages[%d].due_unix_ms: %s is %s ahead", i, at(due), span(wait)))
		}
	}
	return nil
}

// checkNackDelay refuses a delay of a nack that is longer than the queue allows. nil stands for the group's backoff.
func (p *Partition) checkNackDelay(delay *time.Duration) error {
	if delay == nil {
		return nil
	}
	asked, limit := uint64(delay.Milliseconds()), uint64(home.LongestNackDelay(p.reader.Meta().Options).Milliseconds())
	if asked <= limit {
		return nil
	}
	return code.New(code.InvalidArgument, "delay_ms: %d (%s), and this queue allows %d ms (%s): shorten the delay, or "+
		"raise the limit with `tierq queue configure --max-delay`", asked, span(asked), limit, span(limit))
}

func tooLate(o *queue.QueueOptions, waitMs uint64) bool {
	return waitMs > o.MaxDelayMs || outlastsRetention(o, waitMs)
}

// dueTooLate names the limit that a wait exceeds, and its option. asked says what the request has.
func dueTooLate(o *queue.QueueOptions, waitMs uint64, asked string) error {
	rule, limit, flag := "the queue retains messages for", o.RetainMs, "--retain-age"
	if waitMs > o.MaxDelayMs {
		rule, limit, flag = "this queue allows", o.MaxDelayMs, "--max-delay"
	}
	return code.New(code.DelayTooLong, "%s, and %s %d ms (%s): make the message due earlier, or raise the limit "+
		"with `tierq queue configure %s`", asked, rule, limit, span(limit), flag)
}

// span writes milliseconds for people: "30 days", "1 day 2h0m0.5s", "1m30s".
func span(ms uint64) string {
	var parts []string
	switch days := ms / queue.Day; {
	case days == 1:
		parts = append(parts, "1 day")
	case days > 1:
		parts = append(parts, fmt.Sprintf("%d days", days))
	}
	if rest := ms % queue.Day; rest > 0 || ms == 0 {
		parts = append(parts, (time.Duration(rest) * time.Millisecond).String())
	}
	return strings.Join(parts, " ")
}
