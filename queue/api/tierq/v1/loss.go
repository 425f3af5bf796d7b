package tierqv1

import (
	"cmp"
	"fmt"
	"strings"
)

// IsEmpty reports whether it is certain that no message is lost. l may be nil.
func (l *Loss) IsEmpty() bool {
	return l.GetUnfinished()+l.GetDead()+l.GetUnmatched()+l.GetFinished() == 0 && l.GetIncomplete() == ""
}

// Add adds the counts of another partition or queue, which may be nil.
func (l *Loss) Add(other *Loss) {
	l.Unfinished += other.GetUnfinished()
	l.Dead += other.GetDead()
	l.Unmatched += other.GetUnmatched()
	l.Finished += other.GetFinished()
	l.Incomplete = cmp.Or(l.Incomplete, other.GetIncomplete())
}

// Phrase words the counts as the object of a sentence, as in "3 unfinished messages and 1 dead letter".
func (l *Loss) Phrase() string {
	var parts []string
	add := func(n uint64, format string) {
		if n == 1 {
			parts = append(parts, fmt.Sprintf(format, n, ""))
		} else if n > 1 {
			parts = append(parts, fmt.Sprintf(format, n, "s"))
		}
	}
	add(l.GetUnfinished(), "%d unfinished message%s")
	add(l.GetDead(), "%d dead letter%s")
	add(l.GetUnmatched(), "%d unmatched message%s")
	add(l.GetFinished(), "%d message%s kept for replay")
	if last := len(parts) - 1; last > 0 {
		parts = []string{strings.Join(parts[:last], ", "), parts[last]}
	}
	switch text := strings.Join(parts, " and "); {
	case l.GetIncomplete() == "":
		return cmp.Or(text, "no unfinished message")
	case text == "":
		return "an unknown number of messages (" + l.Incomplete + ")"
	default:
		return "at least " + text + " (" + l.Incomplete + ")"
	}
}

// LossReport is a Loss for encoding/json, as the commands print it: with every count, also if it is 0.
type LossReport struct {
	Unfinished uint64 `json:"unfinished"`
	Dead       uint64 `json:"dead"`
	Unmatched  uint64 `json:"unmatched"`
	Finished   uint64 `json:"finished"`
	Incomplete string `json:"incomplete,omitempty"`
}

// Report returns the counts for encoding/json.
func (l *Loss) Report() *LossReport {
	return &LossReport{l.GetUnfinished(), l.GetDead(), l.GetUnmatched(), l.GetFinished(), l.GetIncomplete()}
}
