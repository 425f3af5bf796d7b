package home

import (
	"context"

	"github.com/tierq/tierq/queue"
)

// lapses notices that a longer time to live has brought back a message of SQS that the ledger has dropped as expired.
// Apply leaves a margin against that, but not in a mixed fleet, for a slow commit, or for a redriven message.
type lapses struct {
	// last has the dropped messages that expired last, and so come back first: in a first life, and after a redrive.
	last [2]struct {
		address queue.Address
		end     queue.Stamp
	}
	checked uint64 // the version of the queue's options
}

func (s *lapses) note(e *entry, m *queue.StoredMessage) {
	last := &s.last[min(e.round, 1)]
	if len(m.Headers) > 0 && m.Headers[0].Name == queue.SQSHeader && m.ExpiresAt >= last.end {
		last.address, last.end = e.address, m.ExpiresAt
	}
}

// revived looks once after each change of the queue's options.
func (s *lapses) revived(r queue.Reader, id queue.GroupID) (bool, error) {
	if s.last[0].address+s.last[1].address == 0 {
		return false, nil
	}
	version := r.Meta().Options.Version
	if version == s.checked {
		return false, nil
	}
	for _, last := range s.last {
		page, _, err := r.Deliverables(id, last.address, 1, true)
		if err != nil {
			return false, err
		}
		if len(page) > 0 && page[0].Address == last.address &&
			(page[0].ExpiresAt == 0 || page[0].ExpiresAt > last.end) {
			return true, nil
		}
	}
	s.checked = version
	return false, nil
}

// renewIfRevived moves the group to this replica again, because only a new ledger meets a dropped message. Leases
// outlast such a move.
func (g *group) renewIfRevived() {
	l := g.led
	revived, err := l.lapses.revived(l.reader, l.id)
	if err != nil {
		g.fault(err)
	}
	if !revived || g.moving {
		return
	}
	g.moving = g.k.spawn(func() {
		ctx, cancel := context.WithTimeout(g.k.ctx, drainTime+callTimeout)
		defer cancel()
		g.mu.Lock()
		defer g.mu.Unlock()
		if g.enter() != nil { // The group has gone elsewhere, and is read anew there.
			g.moving = false
			g.pump()
			return
		}
		_ = g.handOver(ctx, g.k.o.Self) // After a failure too, only a new epoch serves the group.
	})
}
