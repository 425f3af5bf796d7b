package queue_test

import "github.com/tierq/tierq/queue"

// The naive state's rules of format level 7.

// isKept says whether a message waits for a group that starts earlier.
func (n *naive) isKept(a queue.Address) bool { return a <= min(n.keptTo, n.leastStart()) }

// unwanted says whether work mode ends a stored message.
func (n *naive) unwanted(a queue.Address) bool {
	return n.options.Mode == queue.ModeWork && len(n.groups) > 0 && n.finishedByAll(a) && !n.isKept(a)
}

func (n *naive) keepSkipped(first *naiveGroup) {
	if n.level >= 7 && n.options.Mode == queue.ModeWork && len(first.assigned) < len(n.messages) {
		n.keptTo, n.keptUntil = first.info.Start, n.now()+5*60_000
	}
}

func (n *naive) endSetUp() {
	if !n.clamped && n.keptUntil <= n.clock {
		n.keptTo, n.keptUntil = 0, 0
	}
}

// collect removes the unwanted messages up to an address.
func (n *naive) collect(to queue.Address) {
	for a := range n.messages {
		if n.level >= 7 && a <= to && n.unwanted(a) {
			delete(n.messages, a)
			n.counters.Reclaimed++
		}
	}
}
