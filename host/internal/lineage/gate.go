package lineage

import (
	"sync"
	"time"
)

// StartGate makes another host's Raft messages wait until that host has had the chance to find this directory outdated.
//
// The gate of a host shuts when nothing has come from there for a silence: either process may have started or thawed,
// or a cut may have healed. A recent answer on the peer port opens the gate. So do two silences without an answer,
// because Raft must work while only the peer port is cut. Its methods may be called from any goroutine.
type StartGate struct {
	silence time.Duration

	mu    sync.Mutex
	hosts map[uint64]*contact
}

type contact struct {
	asked time.Time // when the newest answered question was sent
	since time.Time // when the messages began to come
	last  time.Time // when the newest message came
	open  bool
}

// NewStartGate returns a gate that is shut for all hosts.
func NewStartGate(silence time.Duration) *StartGate {
	return &StartGate{silence: silence, hosts: make(map[uint64]*contact)}
}

func (d *StartGate) contactLocked(hostID uint64) *contact {
	c := d.hosts[hostID]
	if c == nil {
		c = &contact{}
		d.hosts[hostID] = c
	}
	return c
}

// Compared notes that a host has told what it remembered at some time after asked.
func (d *StartGate) Compared(hostID uint64, asked time.Time) {
	d.mu.Lock()
	defer d.mu.Unlock()
	if c := d.contactLocked(hostID); asked.After(c.asked) {
		c.asked = asked
	}
}

// Admits notes that a message of a host has come, or still waits, and says whether it may pass.
func (d *StartGate) Admits(hostID uint64, now time.Time) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	c := d.contactLocked(hostID)
	if now.Sub(c.last) > d.silence {
		c.since, c.open = now, false
	}
	c.last = now
	c.open = c.open || now.Sub(c.asked) < d.silence || now.Sub(c.since) >= 2*d.silence
	return c.open
}
