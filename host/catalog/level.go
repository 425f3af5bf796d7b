package catalog

import (
	"crypto/sha256"
	"encoding/binary"
	"slices"

	"github.com/tierq/tierq/queue/code"
)

// LevelLimits is the catalog's level above CommandLevel. At this level tenants have Limits, a tenant's id is never
// used again, and the operation ids of creations are each tenant's own. A host of an older version can neither apply
// nor read a catalog of this level.
const LevelLimits = 2

// LevelLabels is the level at which queues have labels and move tasks, and tokens may sign SQS requests. The level
// includes LevelLimits, but the rules of LevelSingle hold only if that level was raised too.
const LevelLabels = 4

// LevelKeep includes LevelForget. The level proves that every host applies queue.LevelKeep, also a host that is down.
const LevelKeep = 6

// keptCreations is for how many of the fleet's newest queues the creation's operation id is remembered at LevelLimits.
const keptCreations = 1 << 14

// RaiseLevel switches the catalog to the rules of a level. A level that the catalog has reached is OK.
type RaiseLevel struct{ Level uint32 }

func (*RaiseLevel) tag() uint8          { return tagRaiseLevel }
func (c *RaiseLevel) encode(e *encoder) { e.u32(c.Level) }

// level reads a level that this version can apply.
func (d *decoder) level() uint32 {
	level := d.u32()
	if level < LevelLimits || level > LevelMessageMoves {
		d.err = errMalformed
	}
	return level
}

// encodedLevel is the section of the level; nil before the first raise.
func (d *data) encodedLevel() []byte {
	if d.level == 0 {
		return nil
	}
	e := &encoder{}
	e.u32(d.level)
	if d.level > LevelSingle {
		e.bool(d.wasSingle)
	}
	return e.b
}

// Level returns the level by whose rules the catalog applies commands.
func (v *View) Level() uint32 { return max(v.d.level, CommandLevel) }

// Reached says whether the catalog has the rules of a level.
func (v *View) Reached(level uint32) bool { return v.d.reached(level) }

func (d *data) reached(level uint32) bool {
	if level == LevelSingle {
		return d.level == LevelSingle || d.wasSingle
	}
	return max(d.level, CommandLevel) >= level
}

func needsLevel(what string) *refusal {
	return refuse(code.InvalidArgument, "%s need a catalog of level %d", what, LevelLabels)
}

func (s *State) raiseLevel(c *RaiseLevel) (bool, *refusal) {
	switch own := s.d.placements.at(ShardID); {
	case c.Level < LevelLimits || c.Level > LevelMessageMoves:
		return false, refuse(code.InvalidArgument, "level: %d, this version has %d", c.Level, LevelMessageMoves)
	case s.d.reached(c.Level):
		return false, nil
	case c.Level == LevelSingle && !own.BornSingle():
		return false, refuse(code.InvalidArgument, "level: %d is for a fleet that began as a single server", c.Level)
	case s.d.level >= LevelLimits:
		s.d.wasSingle = s.d.wasSingle || min(s.d.level, c.Level) == LevelSingle
		s.d.level = max(s.d.level, c.Level)
		s.d.forgetAll()
		return true, nil
	}
	s.d.recordOwners()
	s.d.level = c.Level
	s.d.forgetAll()
	// The tenant of a deleted queue is not known, so the id of that creation stays the default tenant's.
	for _, q := range s.d.queues.Scan {
		s.d.dropCreation(q.OperationID)
	}
	for _, q := range s.d.queues.Scan {
		key := s.d.creationKey(q.Tenant, q.OperationID)
		s.d.setCreation(key, max(s.d.created.at(key), q.ID))
	}
	return true, nil
}

// recordOwners gives a record to each owner of queues that has none. Below LevelLimits a restore can make such owners.
func (d *data) recordOwners() {
	for name := range d.names.Scan {
		if _, ok := d.tenant(name); !ok {
			id := d.newTenantID()
			d.setTenant(Tenant{ID: id, Name: name, Version: 1})
		}
	}
}

// newTenantID returns the id for a new record. Each id so far has taken a change, so none lies above the version.
func (d *data) newTenantID() uint64 {
	if d.level >= LevelLimits {
		return d.version + 1
	}
	next := uint64(1)
	for id := range d.tenants.Scan {
		next = max(next, id+1)
	}
	return next
}

// creationKey returns the key of a tenant's operation id in data.created. The fleet's secret keeps a tenant from
// choosing an id that has another tenant's key.
func (d *data) creationKey(tenant string, operationID uint64) uint64 {
	if d.level < LevelLimits || tenant == DefaultTenant || tenant == StagingTenant {
		return operationID
	}
	t, _ := d.tenant(tenant)
	sum := sha256.Sum256(slices.Concat(d.macKey[:],
		binary.BigEndian.AppendUint64(nil, t.ID), binary.BigEndian.AppendUint64(nil, operationID)))
	return binary.BigEndian.Uint64(sum[:])
}

// rememberCreation notes the operation id of a new queue, and forgets the oldest ones.
func (d *data) rememberCreation(q Queue) {
	d.setCreation(d.creationKey(q.Tenant, q.OperationID), q.ID)
	if d.level < LevelLimits || d.created.Len() <= keptCreations {
		return
	}
	for id, key, ok := d.creations.Min(); ok && id+keptCreations <= q.ID; id, key, ok = d.creations.Min() {
		d.creations.Delete(id)
		d.created.Delete(key)
	}
}

// usedOperation refuses a creation whose operation id has made a queue before.
func (d *data) usedOperation(want Queue) *refusal {
	id, used := d.created.Get(d.creationKey(want.Tenant, want.OperationID))
	if !used {
		return nil
	}
	if _, exists := d.queueByID(id); exists {
		return refuse(code.MutationFenced, "operation_id: %d has created another queue: use a new id", want.OperationID)
	}
	return refuse(code.MutationFenced, "this creation was done before, as queue %d, which was deleted since", id)
}
