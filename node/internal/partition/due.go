package partition

import (
	"fmt"
	"strings"
	"time"

	"github.com/tierq/tierq/internal/advice"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// checkDue refuses a publish with a message that would be due later than the queue allows.
func (p *Partition) checkDue(o *queue.QueueOptions, pub *queue.Publish, delays []time.Duration) error {
	for i, delay := range delays {
		if wait := uint64(delay.Milliseconds()); tooLate(o, wait) {
			return p.dueTooLate(o, wait, fmt.Sprintf("messages[%d].delay_ms: %d (%s)", i, wait, span(wait)))
		}
	}
	var now queue.Stamp
	for i := range pub.Messages {
		due := pub.Messages[i].VisibleAt
		if due == 0 {
			continue
		}
		if now == 0 {
			if now = p.raft.Time().Wall; now == 0 {
				return code.New(code.ClockSkew, "")
			}
		}
		if wait := uint64(due - min(due, now)); tooLate(o, wait) {
			return p.dueTooLate(o, wait, fmt.Sprintf("messages[%d].due_unix_ms: %s is %s ahead", i, at(due),
				span(wait)))
		}
	}
	return nil
}

func tooLate(o *queue.QueueOptions, waitMs uint64) bool {
	return waitMs > o.MaxDelayMs || outlastsRetention(o, waitMs)
}

// dueTooLate names the limit that a wait exceeds. asked says what the request has.
func (p *Partition) dueTooLate(o *queue.QueueOptions, waitMs uint64, asked string) error {
	rule, limit := "the queue retains messages for", o.RetainMs
	if waitMs > o.MaxDelayMs {
		rule, limit = "this queue allows", o.MaxDelayMs
	}
	return code.New(code.DelayTooLong, "%s, and %s %d ms (%s): make the message due earlier%s",
		asked, rule, limit, span(limit), p.orAllow(o, waitMs))
}

// orAllow ends a refusal with the command that raises each limit of o that a wait exceeds. The result is "" if no queue
// allows so long a wait.
func (p *Partition) orAllow(o *queue.QueueOptions, waitMs uint64) string {
	if waitMs > queue.MaxDelayMsHard {
		return ""
	}
	days := waitMs/queue.Day + 1
	var flags advice.Flags
	if waitMs > o.MaxDelayMs {
		flags = append(flags, "--max-delay", fmt.Sprintf("%dd", min(days, queue.MaxDelayMsHard/queue.Day)))
	}
	if outlastsRetention(o, waitMs) {
		flags = append(flags, "--retain-age", fmt.Sprintf("%dd", days))
	}
	q, _ := p.named()
	return ", or raise the limit with " + advice.In(q.Tenant, "tierq queue configure %s %s", q.Name, flags)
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
