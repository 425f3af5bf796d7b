package queue_test

import (
	"cmp"
	"slices"

	"github.com/tierq/tierq/queue"
)

// The naive state's rules of format level 5.

func (n *naive) now() queue.Stamp {
	if n.level < 5 {
		return n.clock
	}
	return max(n.clock, n.stamp)
}

func over(end, now queue.Stamp) bool { return end != 0 && end <= now }

func (m *naiveMessage) due() queue.Stamp { return max(m.Stamp, m.VisibleAt) }

// ttl is the length of the life of a message that expires.
func (m *naiveMessage) ttl() queue.Stamp {
	switch {
	case m.ExpiresAt > m.due():
		return m.ExpiresAt - m.due()
	case m.ExpiresAt > m.Stamp:
		return m.ExpiresAt - m.Stamp
	}
	return 1
}

// end is when the message expires for a group with that retry state, which may be nil.
func (m *naiveMessage) end(r *naiveRetry) queue.Stamp {
	redriven := r != nil && r.Round > 0
	switch {
	case m.ExpiresAt == 0 || redriven && r.RedrivenAt == 0:
		return 0
	case redriven:
		return max(m.due(), r.RedrivenAt) + m.ttl()
	case m.ExpiresAt <= m.Stamp:
		return m.ExpiresAt
	}
	return m.due() + m.ttl()
}

// known says whether a dedup id makes a publish a duplicate.
func (n *naive) known(d naiveDedup) bool {
	if n.level < 5 {
		return n.clamped || d.expiresAt > n.clock
	}
	m := n.messages[d.address]
	ended := m == nil || over(m.end(nil), n.now())
	return d.expiresAt > n.now() && (d.address > n.lastBefore || !ended || !n.unseen[d.address])
}

func (n *naive) leastStart() queue.Address {
	least := n.last
	for _, g := range n.groups {
		least = min(least, g.info.Start)
	}
	return least
}

// adopt gives the first groups of a work queue the messages below the line that they asked for and nobody owns.
func (n *naive) adopt() {
	least := min(n.line, n.leastStart())
	for _, g := range n.groups {
		if n.options.Mode != queue.ModeWork || g.info.Start != least {
			continue
		}
		start, had := n.startOf(g.created), len(g.assigned)
		for a := range n.messages {
			if start < a && a <= least {
				g.assigned[a] = true
			}
		}
		if len(g.assigned) > had {
			g.info.Start, g.floor, g.touched = start, start, true
			g.info.Epoch++
		}
	}
}

// firstRedriven is the first message that was redriven within the retention age.
func (n *naive) firstRedriven(now queue.Stamp) queue.Address {
	first := n.last + 1
	for _, g := range n.groups {
		for a, r := range g.retries {
			if r.Round > 0 && (r.RedrivenAt == 0 || r.RedrivenAt+queue.Stamp(n.options.RetainMs) >= now) {
				first = min(first, a)
			}
		}
	}
	return first
}

func (n *naive) spare(to queue.Address) queue.Address {
	if n.level < 5 || n.options.RetainMs == 0 {
		return to
	}
	return min(to, n.firstRedriven(n.now())-1)
}

// firstRetained is the first message that retention must keep.
func (n *naive) firstRetained(now queue.Stamp) queue.Address {
	first := n.firstRedriven(now)
	for a, m := range n.messages {
		if n.options.RetainMs == 0 || m.due()+queue.Stamp(n.options.RetainMs) >= now {
			first = min(first, a)
		}
	}
	return first
}

// ordered says whether stamps rise with addresses. A proposer whose clock is hours ahead breaks that order.
func (n *naive) ordered() bool {
	return slices.IsSortedFunc(n.addresses(), func(a, b queue.Address) int {
		return cmp.Compare(n.messages[a].Stamp, n.messages[b].Stamp)
	})
}

// bisect is the first address of a start at a time while stamps are out of order: the format fixes the search.
func (n *naive) bisect(parked bool, above queue.Address, at queue.Stamp) queue.Address {
	first := func(a queue.Address) queue.Address {
		for a <= n.last && (n.messages[a] == nil || n.messages[a].Parked != parked) {
			a++
		}
		return a
	}
	low, high := above+1, n.last+1
	for low < high {
		mid := (low + high) / 2
		if a := first(mid); a <= n.last && n.messages[a].Stamp < at {
			low = a + 1
		} else {
			high = mid
		}
	}
	return first(low)
}
