package partition

import (
	"fmt"
	"slices"
	"time"

	"github.com/tierq/tierq/internal/advice"
	"github.com/tierq/tierq/queue"
)

// Fill says how much the partition holds, who keeps it there and what frees it, and whether that is worth a report.
// commands goes behind the text.
func (p *Partition) Fill() (text, commands string, nearly bool) {
	meta, groups := p.reader.ReadStats()
	meta.Counters = meta.WantedCounters()
	return explainFill(meta, groups), p.fillAdvice(meta, groups), FillRatio(meta.Options, meta.Counters) >= nearlyFull
}

func (p *Partition) fillAdvice(m queue.Meta, groups []queue.GroupInfo) string {
	if m.Counters.Messages == 0 {
		return ""
	}
	q, partition := p.named()
	return advice.Within(advice.Named(q.Tenant), fillCommands(q.Name, partition, m, groups))
}

// nearlyFull is the fill ratio from which a partition is reported. The alert TierQQueueFull has the same number.
const nearlyFull = 0.9

// FillRatio returns how near a partition is to refusing publishes. It is at least 1 if a message of the mean size does
// not fit, and 0 if the queue drops its oldest messages instead.
func FillRatio(o queue.QueueOptions, c queue.Counters) float64 {
	if o.Overflow == queue.OverflowDropOldest || c.Messages == 0 {
		return 0
	}
	ratio := max(shareOf(c.Messages, o.MaxMessages), shareOf(c.Bytes, o.MaxBytes))
	if c.Bytes+c.Bytes/c.Messages > o.MaxBytes {
		return max(ratio, 1)
	}
	return ratio
}

func shareOf(used, limit uint64) float64 {
	if limit == 0 {
		return 0
	}
	return float64(used) / float64(limit)
}

// explainFill says how much a partition holds, who keeps it there, and what frees it. The text goes with each refused
// message of a batch, so it names one group only.
func explainFill(m queue.Meta, groups []queue.GroupInfo) string {
	o, c := m.Options, m.Counters
	amount, flags := fmt.Sprintf("%d of %d bytes", c.Bytes, o.MaxBytes), "--max-bytes"
	switch {
	case o.MaxMessages == 0:
	case c.Messages >= o.MaxMessages:
		amount, flags = fmt.Sprintf("%d of %d messages", c.Messages, o.MaxMessages), "--max-messages"
	default: // A batch or a large message can meet either limit.
		amount = fmt.Sprintf("%d of %d messages and %s", c.Messages, o.MaxMessages, amount)
		flags = "--max-messages or --max-bytes"
	}
	return fmt.Sprintf("the partition holds %s; %s, or raise %s", amount, fillCause(m, groups), flags)
}

// fillCommands writes out the remedies of explainFill. Only a group that has never settled a message is offered for
// deletion.
func fillCommands(name string, partition uint32, m queue.Meta, groups []queue.GroupInfo) string {
	o, worst := m.Options, furthestBehind(groups)
	var text string
	switch c := worst.Counters; {
	case o.Mode == queue.ModeLog || len(groups) == 0:
	case keepsSkipped(m, groups):
		text = "; to purge: " + advice.Command("tierq queue purge %s --to %d --partition %d", name, m.KeptTo, partition)
	case c.Dead > 0 && c.Dead >= c.Unfinished:
		text = fmt.Sprintf("; to redrive: %s; to purge: %s",
			advice.Command("tierq dead redrive %s --group %s --all", name, worst.Name),
			advice.Command("tierq dead purge %s --group %s --all", name, worst.Name))
	case c.Unfinished > 0 && c.Acked+c.DeadTotal == 0 && slices.ContainsFunc(groups, hasAcked):
		text = "; to delete the group: " + advice.Command("tierq group delete %s %s", name, worst.Name)
	}
	var flags advice.Flags
	if o.MaxMessages != 0 {
		flags = append(flags, "--max-messages", fmt.Sprint(2*max(o.MaxMessages, m.Counters.Messages)))
	}
	if o.MaxMessages == 0 || m.Counters.Messages < o.MaxMessages {
		flags = append(flags, "--max-bytes", fmt.Sprint(2*max(o.MaxBytes, m.Counters.Bytes)))
	}
	return text + "; to raise the limit: " + advice.Command("tierq queue configure %s %s", name, flags)
}

func hasAcked(g queue.GroupInfo) bool { return g.Counters.Acked > 0 }

// keepsSkipped reports whether messages that the first group has skipped wait for another group.
func keepsSkipped(m queue.Meta, groups []queue.GroupInfo) bool {
	return m.KeptTo > m.Line && !slices.ContainsFunc(groups, func(g queue.GroupInfo) bool { return g.Start <= m.Line })
}

func furthestBehind(groups []queue.GroupInfo) (worst queue.GroupInfo) {
	for _, g := range groups {
		if g.Counters.Dead+g.Counters.Unfinished > worst.Counters.Dead+worst.Counters.Unfinished {
			worst = g
		}
	}
	return worst
}

func fillCause(m queue.Meta, groups []queue.GroupInfo) string {
	worst := furthestBehind(groups)
	dead, behind := worst.Counters.Dead, worst.Counters.Unfinished
	switch {
	case m.Counters.Messages == 0:
		return "the publish alone is too large: send less at once"
	case m.Options.Mode == queue.ModeLog:
		return "log mode keeps finished messages: lower the retention, purge"
	case len(groups) == 0:
		return "the queue has no group: consume, purge"
	case keepsSkipped(m, groups):
		return fmt.Sprintf("the messages that the first group has skipped wait for another group until %s: "+
			"wait, purge up to address %d",
			time.UnixMilli(int64(m.KeptUntil)).UTC().Format(time.RFC3339), m.KeptTo)
	case dead+behind == 0:
		return "every group is done and the room is being freed: wait"
	case dead >= behind:
		return fmt.Sprintf("group %s has %d dead letters: redrive or purge them", worst.Name, dead)
	case 2*m.Counters.Delayed > behind:
		return fmt.Sprintf("%d were sent with a delay and group %s is %d behind: consume when due, cancel",
			m.Counters.Delayed, worst.Name, behind)
	}
	return fmt.Sprintf("group %s is %d messages behind: consume, delete the group if it is unused", worst.Name, behind)
}
