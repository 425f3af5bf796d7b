package check

import "fmt"

// Replica names a replica of a shard.
type Replica struct{ Shard, ID uint64 }

// Saved is what a replica's log holds.
type Saved struct{ Term, Vote, LastIndex uint64 }

// Raft checks the messages between replicas: a term has one leader, a replica has one vote in a term, and its log keeps
// each vote and each entry that it has acknowledged. The zero value is ready.
type Raft struct {
	leaders  map[[2]uint64]uint64 // by shard and term
	promised map[Replica]Saved    // in the replica's latest term
}

// Leads takes a message that only a leader sends. first says that it is the first of its term.
func (c *Raft) Leads(r Replica, term uint64) (first bool, err error) {
	leader, known := c.leaders[[2]uint64{r.Shard, term}]
	if known && leader != r.ID {
		return false, fmt.Errorf("replicas %d and %d both lead shard %d in term %d", leader, r.ID, r.Shard, term)
	}
	if c.leaders == nil {
		c.leaders = map[[2]uint64]uint64{}
	}
	c.leaders[[2]uint64{r.Shard, term}] = r.ID
	return !known, nil
}

// Promised takes a vote, or the acknowledgement of entries. The part that p does not promise is 0.
func (c *Raft) Promised(r Replica, p Saved) error {
	switch before := c.promised[r]; {
	case p.Term < before.Term:
		return nil // Messages on two connections may overtake each other.
	case p.Term > before.Term:
	case p.Vote != 0 && before.Vote != 0 && p.Vote != before.Vote:
		return fmt.Errorf("replica %d of shard %d votes for %d and %d in term %d", r.ID, r.Shard, before.Vote, p.Vote,
			p.Term)
	default:
		p.Vote, p.LastIndex = max(p.Vote, before.Vote), max(p.LastIndex, before.LastIndex)
	}
	if c.promised == nil {
		c.promised = map[Replica]Saved{}
	}
	c.promised[r] = p
	return nil
}

// Recovered takes what a replica's log holds after a power loss.
func (c *Raft) Recovered(r Replica, s Saved) error {
	p := c.promised[r]
	if s.Term < p.Term || s.Term == p.Term && (p.Vote != 0 && s.Vote != p.Vote || s.LastIndex < p.LastIndex) {
		return fmt.Errorf("replica %d of shard %d has promised %+v, and its log has %+v", r.ID, r.Shard, p, s)
	}
	return nil
}
