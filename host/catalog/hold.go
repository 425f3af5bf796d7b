package catalog

import (
	"maps"
	"slices"

	"github.com/tierq/tierq/queue/code"
)

// Bounds of holds. Part of the catalog's behaviour at LevelKeep.
const (
	MaxHolds      = 256
	MaxHeldQueues = 64
)

// Hold keeps the fleet from taking letters out of queues that a backup has yet to save. The catalog knows no time: its
// leader ends a hold that is not renewed.
type Hold struct {
	ID     uint64
	Tenant string
	Queues []string // none: all of the tenant
	// Since and Renewed are the versions of the catalog at which the hold began and was last put.
	Since, Renewed uint64
}

// PutHold begins a hold, or renews it with other queues. With Since, the command is refused with MutationFenced unless
// the hold has stood from that version on. Renewed is ignored. The command needs LevelKeep.
type PutHold struct{ Hold Hold }

// EndHold ends a hold, if it exists. With Renewed, a hold that was renewed since stays.
type EndHold struct{ ID, Renewed uint64 }

func (s *State) putHold(c *PutHold) (bool, *refusal) {
	h := c.Hold
	old, exists := s.d.holds[h.ID]
	switch {
	case !s.d.reached(LevelKeep):
		return false, refuse(code.InvalidArgument, "holds need a catalog of level %d", LevelKeep)
	case h.ID == 0 || !ValidName(h.Tenant) || len(h.Queues) > MaxHeldQueues ||
		slices.ContainsFunc(h.Queues, func(name string) bool { return !ValidName(name) }):
		return false, refuse(code.InvalidArgument, "a hold needs an id, a tenant, and at most %d names of queues",
			MaxHeldQueues)
	case exists && old.Tenant != h.Tenant:
		return false, refuse(code.InvalidArgument, "id: another tenant's hold has it: choose a random one")
	case h.Since != 0 && h.Since != old.Since:
		return false, refuse(code.MutationFenced, "the hold was not renewed in time, and has ended: save again")
	case !exists && len(s.d.holds) >= MaxHolds:
		return false, refuse(code.Backpressure, "%d backups are running: wait until one has ended", MaxHolds)
	}
	h.Queues, h.Since, h.Renewed = slices.Clone(h.Queues), old.Since, s.d.version+1
	if !exists {
		h.Since = h.Renewed
	}
	s.d.holds[h.ID] = h
	return true, nil
}

func (s *State) endHold(c *EndHold) (bool, *refusal) {
	h, exists := s.d.holds[c.ID]
	if !exists || c.Renewed != 0 && c.Renewed != h.Renewed {
		return false, nil
	}
	delete(s.d.holds, c.ID)
	return true, nil
}

// Holds returns the holds by id.
func (v *View) Holds() map[uint64]Hold { return maps.Clone(v.d.holds) }

// Held says whether a hold covers a queue.
func (v *View) Held(q QueueKey) bool {
	for _, h := range v.d.holds {
		if h.Tenant == q.Tenant && (len(h.Queues) == 0 || slices.Contains(h.Queues, q.Name)) {
			return true
		}
	}
	return false
}

func (*PutHold) tag() uint8 { return tagPutHold }
func (*EndHold) tag() uint8 { return tagEndHold }

func (c *PutHold) encode(e *encoder) { e.hold(c.Hold) }

func (c *EndHold) encode(e *encoder) {
	e.u64(c.ID)
	e.u64(c.Renewed)
}

// holdBytes is the least length of the record.
const holdBytes = 8 + 4 + 4 + 8 + 8

func (e *encoder) hold(h Hold) {
	e.u64(h.ID)
	e.str(h.Tenant)
	encodeEach(e, h.Queues, e.str)
	e.u64(h.Since)
	e.u64(h.Renewed)
}

func (d *decoder) hold() Hold {
	return Hold{ID: d.u64(), Tenant: d.str(), Queues: decodeEach(d, 4, d.str), Since: d.u64(), Renewed: d.u64()}
}
