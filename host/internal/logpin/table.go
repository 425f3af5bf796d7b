// Package logpin decides how long a host pins a shard's log for a replica that fetches a state outside Raft. A pinned
// log is not compacted, so the replica can replay the entries that follow the fetched state. The package also decides
// when that replica gets a Raft snapshot instead.
//
//	invited ──the replica lists──▶ held ──no news for Lapse──▶ forgotten
//	   └──────────────┬─────────────┘                             ▲
//	          a bound is passed, or the replica gives up ──▶ refused
//
// Only the leader invites a replica to fetch. Every full replica pins its log (the state "held"), so the pin survives a
// change of leader.
package logpin

import (
	"errors"
	"fmt"
	"sync"
	"time"
)

// The bounds of a hold.
const (
	maxStall    = 30 * time.Second
	maxHeld     = 8
	maxLogBytes = 1 << 30
)

// The reasons for a refusal.
var (
	errStalled = fmt.Errorf("the fetch made no progress for %v", maxStall)
	errTooMany = fmt.Errorf("the host already holds %d logs", maxHeld)
	errLogSize = errors.New("the held log grew by more than 1 GiB: raise catch_up.bytes_per_second")
	errSpace   = errors.New("the disk, or max_log_bytes, has no room for a longer log")
	ErrGivenUp = errors.New("the replica has given up")
)

// Key names a replica.
type Key struct{ Shard, Replica uint64 }

// Fetch is what a replica reports, with the state of this host's log of the shard.
type Fetch struct {
	Key
	// Steps changes while the fetch gets on.
	Steps uint64
	// A waiting replica needs no log yet, and is not hurried.
	Waiting, GivenUp  bool
	Applied, LogBytes uint64
}

// State is what a Table has decided for a replica.
type State struct {
	// First is the first entry of this host's log while the replica is invited; else 0.
	First uint64
	// Held says that the log is kept from the applied index From on.
	Held bool
	From uint64
	// Refused says why the replica gets no hold.
	Refused error
}

type entry struct {
	State
	steps, logBytes               uint64
	wantedAt, reportedAt, movedAt time.Time
}

// Table holds the States of one host. It is safe for concurrent use.
type Table struct {
	// Lapse is how long an invitation or a hold outlasts its last sign. It must exceed the time between two probes of
	// the engine, so that a leader finds the replica's new position before it cuts its log.
	Lapse time.Duration

	mu      sync.Mutex
	entries map[Key]*entry
}

func (t *Table) entryLocked(key Key, now time.Time) *entry {
	if t.entries == nil {
		t.entries = map[Key]*entry{}
	}
	if t.entries[key] == nil {
		t.entries[key] = &entry{movedAt: now}
	}
	return t.entries[key]
}

// Invite notes that the leader's log, which begins at first, does not reach a replica.
func (t *Table) Invite(key Key, first uint64, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	e := t.entryLocked(key, now)
	e.First, e.wantedAt = first, now
}

// Update takes all present fetches and the disk's spare room. It returns the replicas that it has just held or refused.
func (t *Table) Update(fetches []Fetch, spareBytes uint64, now time.Time) (changed map[Key]State) {
	t.mu.Lock()
	defer t.mu.Unlock()
	changed, held := map[Key]State{}, 0
	for _, f := range fetches {
		e := t.entryLocked(f.Key, now)
		if e.Held = e.Held && !f.Waiting; e.Held {
			held++
		}
	}
	for _, f := range fetches {
		e := t.entries[f.Key]
		was := e.State
		if e.follow(f, held, spareBytes, now); e.State != was {
			changed[f.Key] = e.State
		}
		if e.Held && !was.Held {
			held++
		}
	}
	for key, e := range t.entries {
		if now.Sub(e.wantedAt) >= t.Lapse {
			e.First = 0
		}
		if e.Refused == ErrGivenUp && e.reportedAt.Before(now) { // the replica may be invited again
			e.Refused, e.movedAt = nil, now
		}
		switch {
		case e.First == 0 && now.Sub(e.reportedAt) >= t.Lapse:
			delete(t.entries, key)
		case e.Refused == nil && now.Sub(e.movedAt) >= maxStall:
			e.refuse(errStalled)
			changed[key] = e.State
		}
	}
	return changed
}

func (e *entry) follow(f Fetch, held int, spareBytes uint64, now time.Time) {
	if e.reportedAt = now; f.Steps != e.steps || f.Waiting {
		e.steps, e.movedAt = f.Steps, now
	}
	if e.Refused == ErrGivenUp && !f.GivenUp { // the replica tries again
		e.Refused, e.movedAt = nil, now
	}
	grown := f.LogBytes - min(f.LogBytes, e.logBytes)
	switch {
	case f.GivenUp:
		e.refuse(ErrGivenUp)
	case e.Refused != nil || f.Waiting:
	case !e.Held && held >= maxHeld:
		e.refuse(errTooMany)
	case !e.Held:
		e.Held, e.From, e.logBytes = true, f.Applied, f.LogBytes
	case grown > maxLogBytes:
		e.refuse(errLogSize)
	case grown > spareBytes:
		e.refuse(errSpace)
	}
}

func (e *entry) refuse(why error) { e.Held, e.Refused = false, why }

// Of returns a replica's State; the zero State if the Table knows nothing of the replica.
func (t *Table) Of(key Key) State {
	t.mu.Lock()
	defer t.mu.Unlock()
	if e := t.entries[key]; e != nil {
		return e.State
	}
	return State{}
}

// All returns every State.
func (t *Table) All() map[Key]State {
	t.mu.Lock()
	defer t.mu.Unlock()
	all := make(map[Key]State, len(t.entries))
	for key, e := range t.entries {
		all[key] = e.State
	}
	return all
}

// Holds says whether a shard's log must not be cut.
func (t *Table) Holds(shard uint64) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	for key, e := range t.entries {
		if key.Shard == shard && e.Held {
			return true
		}
	}
	return false
}
