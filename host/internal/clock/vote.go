package clock

import (
	"slices"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/queue"
)

// agreement is the outcome of a comparison of a host's wall clock with the other hosts'.
type agreement uint8

const (
	clockUncompared agreement = iota // no other host has answered, and no majority has confirmed this clock
	clockAgreed
	clockDisputed // the clocks differ, and no majority decides
)

// The first comparison comes with the first report of another host. Calls wait up to compareWait for it, but only once
// in compareWaitEvery, so a host that is alone does not delay every call.
const (
	compareWait      = 3 * time.Second
	compareWaitEvery = time.Minute
	comparePoll      = 10 * time.Millisecond
)

// AwaitCompared is like Compared, but after the host's start it waits a few seconds for the first comparison with
// another host's clock.
//
// A publish waits in this way, because a slow clock would shorten the message's life.
func (c *Clock) AwaitCompared() (queue.Stamp, error) {
	for {
		if t, _ := c.now(); !t.uncompared || !c.hasOthers() || !c.mayWait(time.Now()) {
			return c.Compared()
		}
		time.Sleep(comparePoll)
	}
}

func (c *Clock) mayWait(now time.Time) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if now.After(c.waitUntil.Add(compareWaitEvery)) {
		c.waitUntil = now.Add(compareWait)
	}
	return now.Before(c.waitUntil)
}

// hasMajority reports whether most of the reachable hosts, this one included, agree with this host's wall clock.
func hasMajority(others []time.Duration) bool {
	votes := 1
	for _, offset := range others {
		if agrees(offset, 0) {
			votes++
		}
	}
	return 2*votes > len(others)+1
}

// possibleTimes returns the earliest and the latest time that may be right in a dispute. All values are offsets from
// this host's wall clock. If any host has a time that a majority confirmed earlier, only such times count, and the wall
// clocks are ignored.
//
// If no host has a confirmed time, the range covers all the wall clocks, so a wrong clock does some harm. If the clock
// that is furthest ahead is wrong, messages published during the dispute live longer and show the wrong time. If the
// clock that is furthest behind is wrong, the delays and dedup windows that began during the dispute may end early when
// that clock is corrected.
func possibleTimes(others, confirmed []time.Duration) (earliest, latest time.Duration) {
	if len(confirmed) == 0 {
		return min(0, slices.Min(others)), max(0, slices.Max(others))
	}
	return slices.Min(confirmed), slices.Max(confirmed)
}

func logDispute(log *zap.Logger, disputed bool) {
	if disputed {
		log.Warn("the hosts' clocks differ, and no majority decides: see RB-17 of the runbook",
			event.Is("clock"), zap.Bool("disputed", true))
		return
	}
	log.Info("the hosts' clocks are no longer disputed", event.Is("clock"), zap.Bool("disputed", false))
}
