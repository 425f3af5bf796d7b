package fleet

import (
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tierq/tierq/host/catalog"
)

// progress is how far a replica is, as far as this host knows. Indexes are 0 for a replica that does not run.
type progress struct {
	// applied is the last entry for a replica that has no applied index: of the catalog, or a witness.
	applied uint64
	// alive is the state of its host, and unheard says that this host is too young to know.
	alive, unheard bool
	leads, votes   bool
	// unproven: it has fetched its state and must not lead yet. barred: no catch-up lets it lead.
	unproven, barred bool
}

// progressOf returns this host's replica of a shard, and the other full replicas; false if the host has no replica.
func (m *Member) progressOf(v *catalog.View, shard uint64) (own progress, others []progress, ok bool) {
	p, _ := v.Placement(shard)
	_, leader, _, _ := m.raft.Leader(shard)
	for _, r := range p.Replicas {
		witness := r.Birth == catalog.BirthWitness
		if p.Deleted || r.State > catalog.ReplicaStarted || witness && r.HostID != m.id {
			continue
		}
		one := progress{leads: r.HostID == leader, votes: r.Votes(), unproven: m.raft.Standing(shard, r.ID).Unproven}
		one.barred = !one.unproven && m.Withholds(r.HostID, shard)
		one.alive = m.raft.Condition(r.HostID).Works()
		if r.HostID == m.id {
			one.applied = m.applied(shard, witness)
			own, ok = one, true
			continue
		}
		one.unheard = m.raft.Peers().Process(r.HostID) == 0 && m.Uptime() < startGrace
		if report, ok := m.raft.Peers().Reported(r.HostID, shard); ok && report.Replica == uint64(r.ID) {
			if one.applied = report.Applied; shard == catalog.ShardID {
				one.applied = report.LastIndex
			}
		}
		others = append(others, one)
	}
	return own, others, ok
}

func (m *Member) applied(shard uint64, witness bool) uint64 {
	if witness || shard == catalog.ShardID {
		marks, _ := m.raft.LogMarks(shard)
		return marks.Last
	}
	if r, ok := m.raft.Reader(shard); ok {
		return uint64(r.Meta().Applied)
	}
	return 0
}

// caughtUp says whether a replica has all that it can get now, and whether that is final: without a leader, a host
// that is down may bring more. Reports are a moment old, so a replica that follows a busy leader has caught up.
func caughtUp(own progress, others []progress) (now, final bool) {
	if own.leads || own.barred {
		return true, true
	}
	lacks := func(o progress) bool {
		return o.unheard || o.alive && !o.barred && (own.unproven || own.applied < o.applied)
	}
	if i := slices.IndexFunc(others, func(o progress) bool { return o.leads && o.alive }); i >= 0 {
		return !lacks(others[i]), !lacks(others[i])
	}
	return !slices.ContainsFunc(others, lacks), false
}

// awaitsCopy says whether only the leader own has the entries up to mark, and another replica can get them.
func awaitsCopy(own progress, others []progress, mark uint64) bool {
	comes := func(o progress) bool { return o.alive && !o.barred }
	current := func(o progress) bool { return comes(o) && o.votes && !o.unproven && o.applied >= mark }
	return own.leads && slices.ContainsFunc(others, comes) && !slices.ContainsFunc(others, current)
}

// Arrival tells whether this host has caught up once since its start. It works only when it is asked.
type Arrival struct {
	member *Member
	within time.Duration
	level  atomic.Bool // the cold replicas have caught up

	mu      sync.Mutex
	listed  bool
	pending []uint64 // shards that have not caught up for good
}

// NewArrival takes the time after the start from which the host counts as caught up anyway.
func NewArrival(m *Member, within time.Duration) *Arrival { return &Arrival{member: m, within: within} }

// Behind returns the shards in which a host that is alive has what this host lacks. It does not block.
func (a *Arrival) Behind() (shards []uint64) {
	m := a.member
	if m.Uptime() >= a.within {
		return nil
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	v := m.raft.Catalog()
	if !a.listed {
		// An old copy of the catalog lacks the newest queues.
		if m.catalogLags(v) {
			return []uint64{catalog.ShardID}
		}
		a.listed, a.pending = true, m.withCatalog(v)
	}
	a.pending = slices.DeleteFunc(a.pending, func(shard uint64) bool {
		own, others, ok := m.progressOf(v, shard)
		ok = ok && !m.restsLevel(shard)
		now, final := caughtUp(own, others)
		if ok && !now {
			shards = append(shards, shard)
		}
		return final || !ok
	})
	return shards
}

// Cold returns how many cold replicas wait for their turn to catch up. done says that none does, or once did.
func (a *Arrival) Cold() (replicas int, done bool) {
	m := a.member
	if !a.level.Load() && m.Uptime() < a.within && m.raft.Cold().On() {
		replicas, known := m.raft.Cold().CatchingUp(m.id)
		if replicas > 0 || !known {
			return replicas, false
		}
		a.level.Store(true)
	}
	return 0, true
}

// restsLevel says whether this host's replica is cold, and has all that the others have reported.
func (m *Member) restsLevel(shard uint64) bool {
	_, runs := m.raft.SelfReplica(shard)
	return !runs && shard != catalog.ShardID && m.raft.Cold().On() && !m.raft.Cold().Behind(shard)
}

func (m *Member) withCatalog(v *catalog.View) []uint64 {
	shards := m.Active(v)
	if !slices.Contains(shards, catalog.ShardID) {
		shards = append(shards, catalog.ShardID)
	}
	return shards
}

// catalogLags says whether another host has a newer catalog, or none has told of its catalog yet.
func (m *Member) catalogLags(v *catalog.View) bool {
	heard := len(v.Hosts()) == 1 || m.Uptime() >= startGrace
	for _, h := range v.Hosts() {
		if alive, _ := m.raft.Alive(h.ID); alive && h.ID != m.id {
			if m.raft.Peers().CatalogVersion(h.ID) > v.Version() {
				return true
			}
			heard = heard || m.raft.Peers().Process(h.ID) != 0
		}
	}
	return !heard
}

// OnlyCopies finds the shards that would stand still if this host stopped. Use it from one goroutine.
type OnlyCopies struct {
	member *Member
	// A report is compared with what this host had at the older of two looks, or a busy shard would never count.
	older, newer map[uint64]uint64
	turned       time.Time
}

// NewOnlyCopies returns the OnlyCopies of a member.
func NewOnlyCopies(m *Member) *OnlyCopies {
	return &OnlyCopies{member: m, older: map[uint64]uint64{}, newer: map[uint64]uint64{}, turned: time.Now()}
}

// Shards returns the shards that this host leads with the only current copy, while another copy can come.
func (c *OnlyCopies) Shards() (shards []uint64) {
	if time.Since(c.turned) > reportLag {
		c.older, c.newer, c.turned = c.newer, map[uint64]uint64{}, time.Now()
	}
	v := c.member.raft.Catalog()
	for _, shard := range c.member.withCatalog(v) {
		own, others, _ := c.member.progressOf(v, shard)
		for _, marks := range []map[uint64]uint64{c.older, c.newer} {
			if _, ok := marks[shard]; !ok {
				marks[shard] = own.applied
			}
		}
		if awaitsCopy(own, others, c.older[shard]) {
			shards = append(shards, shard)
		}
	}
	return shards
}

// Cold counts the cold replicas that other full hosts are still to catch up with. Those shards might stand still too.
// A host that has not told of all its replicas counts as one.
func (c *OnlyCopies) Cold() (replicas int) {
	m := c.member
	for _, h := range m.raft.Catalog().Hosts() {
		if h.ID != m.id && h.Role == catalog.HostFull && m.raft.Cold().On() && m.raft.Reachable(h.ID) {
			n, known := m.raft.Cold().CatchingUp(h.ID)
			if replicas += n; !known && n == 0 {
				replicas++
			}
		}
	}
	return replicas
}
