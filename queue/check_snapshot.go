package queue

import (
	"fmt"

	"github.com/tierq/tierq/queue/store"
)

// CheckSnapshot verifies the invariants of QueueStateMachine from a snapshot's keys alone. It reads the state once, and
// needs about a byte of memory for each message and 16 bytes for each done range.
//
// A violation wraps ErrCorrupt and has the same text for the same state. An error of the store does not wrap
// ErrCorrupt. pace, unless nil, is told of the bytes read; its error ends the work and is returned.
func CheckSnapshot(s *store.Snapshot, pace func(bytes int) error) (err error) {
	defer func() {
		if r := recover(); r != nil { // says nothing about the state, so it is no violation
			err = fmt.Errorf("check a snapshot: panic: %v", r)
		}
	}()
	defer recoverFault(&err)
	c := &checker{snap: s, meta: loadMeta(s), pace: pace}
	var groups []*group
	c.each(kindGroup, func(key, value []byte) {
		g := &group{id: GroupID(lastU64(key))}
		check(g.decode(value))
		groups = append(groups, g)
	})
	return c.run(groups, nil)
}

// PositionOf returns a snapshot's own state and the id of its last checkpoint, 0 for none. An error is of the store, or
// wraps ErrCorrupt.
func PositionOf(s *store.Snapshot) (meta Meta, checkpoint uint64, err error) {
	defer recoverFault(&err)
	m := loadMeta(s)
	return m.Meta, m.checkpoint, nil
}
