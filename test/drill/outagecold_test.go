//go:build linux

package drill

import (
	"fmt"
	"regexp"
	"slices"
	"time"

	"github.com/tierq/tierq/test/internal/rig"
	"github.com/tierq/tierq/test/internal/runbook"
)

const (
	// One row in coldEvery waits for its queues to go cold. The seed and the point say which.
	coldEvery = 4
	// coldWithin bounds that wait, because a lease keeps a partition running.
	coldWithin = 8 * time.Second
)

var wordOfRow = regexp.MustCompile(`[\w-]+`)

// letCool waits before some rows until the queues that the row names are cold, if the fleet cools at once.
func (o *outage) letCool(s *telling, number int, row *outageRow) {
	if !rig.Flags.Cooling || number > 0 && (uint64(number+o.points)+rig.Flags.Seed)%coldEvery != 0 {
		return
	}
	words := wordOfRow.FindAllString(runbook.Expand(row.line, s.vars), -1)
	err := rig.Poll(coldWithin, rig.Sparingly(func() error {
		for _, h := range o.f.Full() {
			if h == o.bad || !h.Running() {
				continue
			}
			running, err := h.RunningQueues()
			if err != nil || slices.ContainsFunc(words, func(word string) bool { return running[word] }) {
				return fmt.Errorf("%w: host %d: %v", rig.ErrNotYet, h.ID, err)
			}
		}
		return nil
	}))
	if err == nil && slices.Contains(words, s.vars["Q"]) {
		o.count.cold.Add(1)
	}
}
