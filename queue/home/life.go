package home

import (
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// wake is when a waiting entry is looked at: at its not-before, or at the end of its life if that comes first. An
// expired head then frees its key without waiting for its retry or for housekeeping.
func (e *entry) wake() queue.Stamp {
	if e.expiresAt == 0 {
		return e.notBefore
	}
	return min(e.notBefore, e.expiresAt)
}

// readLife sets the end of a message's life in this group, in the message and in its entry. No heap may hold the entry.
func (l *Ledger) readLife(e *entry, m *queue.StoredMessage) (err error) {
	var retry queue.RetryState
	if e.round > 0 && m.ExpiresAt != 0 {
		if retry, _, _, err = l.reader.RetryOf(l.id, e.address); err != nil {
			return err
		}
	}
	m.ExpiresAt = m.LifeEnd(retry)
	e.expiresAt = m.ExpiresAt
	return nil
}

// mayRedrive refuses dead letters whose life is over while the shard is below queue.LevelLife: a leader of the older
// version would delete them as soon as they are redriven.
func (g *group) mayRedrive(letters []queue.DeadLetter) error {
	if g.k.o.Reader.Meta().FormatLevel >= queue.LevelLife {
		return nil
	}
	for i := range letters {
		m, ok, err := g.k.o.Reader.Message(letters[i].Address)
		if err != nil {
			g.fault(err)
			return code.New(code.Internal, "reading the dead letters of group %q", g.info.Name)
		}
		if ok && letters[i].DeadAt != 0 && m.ExpiresAt != 0 && m.ExpiresAt <= g.k.o.Stamp() {
			return code.New(code.MutationFenced, "dead letter %d is older than its time to live, and a host of an "+
				"older version would delete it: upgrade and start every full host, then redrive", uint64(m.Address))
		}
	}
	return nil
}
