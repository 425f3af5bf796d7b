package catalog

import (
	"maps"
	"slices"
)

// index is what follows from the records of data. It keeps the cost of a command, and of a question to a view,
// independent of the number of queues. Only the methods of this file change queues, placements, tenants and tokens.
type index struct {
	names     table[string, table[string, *Queue]] // by tenant, then by name
	owned     table[string, owned]                 // by tenant
	labels    int                                  // counted bytes of all queues
	ofThree   int                                  // queues of at least three replicas
	tenantIDs table[string, uint64]
	tokenIDs  table[string, uint64] // by hash
	creations table[uint64, uint64] // data.created, by queue id

	shards  int            // that are not deleted
	load    map[uint64]int // by host: replicas that are in shards which are not deleted
	holding map[uint64]int // by host: replicas whose data are not removed

	needs [Needs]shardSet
}

// owned is what the queues of one tenant add up to.
type owned struct{ partitions, labels int }

// fork returns data that may be changed while d is read. Nobody may change d afterwards.
func (d data) fork() data {
	d.hosts, d.incarnations = maps.Clone(d.hosts), maps.Clone(d.incarnations)
	d.hostStates, d.removed = maps.Clone(d.hostStates), maps.Clone(d.removed)
	d.moves, d.joinTokens, d.holds = maps.Clone(d.moves), maps.Clone(d.joinTokens), maps.Clone(d.holds)
	d.load, d.holding = maps.Clone(d.load), maps.Clone(d.holding)
	d.standbys = maps.Clone(d.standbys)

	d.queues, d.placements, d.created = d.queues.fork(), d.placements.fork(), d.created.fork()
	d.tenants, d.accessTokens = d.tenants.fork(), d.accessTokens.fork()
	d.growths, d.tasks, d.redrives = d.growths.fork(), d.tasks.fork(), d.redrives.fork()
	d.messageMoves = d.messageMoves.fork()
	d.names, d.owned, d.creations = d.names.fork(), d.owned.fork(), d.creations.fork()
	d.tenantIDs, d.tokenIDs = d.tenantIDs.fork(), d.tokenIDs.fork()
	d.repairs, d.relayouts = maps.Clone(d.repairs), d.relayouts.fork()
	for n := range d.needs {
		d.needs[n] = d.needs[n].fork()
	}
	d.history.changes = d.history.changes.fork()
	return d
}

func (d *data) queueByID(id uint64) (Queue, bool) { return found(d.queues.at(id)) }

func (d *data) queue(key QueueKey) (Queue, bool) {
	byName := d.names.at(key.Tenant)
	return found(byName.at(key.Name))
}

func found(q *Queue) (Queue, bool) {
	if q == nil {
		return Queue{}, false
	}
	return *q, true
}

// putQueue stores a new or changed queue, also under a new name.
func (d *data) putQueue(q Queue) {
	if old, ok := d.queueByID(q.ID); ok {
		d.dropQueue(old)
	}
	if !d.names.has(q.Tenant) {
		d.touchTenants()
	}
	byName := d.names.at(q.Tenant).fork()
	byName.Set(q.Name, &q)
	d.names.Set(q.Tenant, byName)
	d.queues.Set(q.ID, &q)
	d.own(q, +1)
	for _, shard := range slices.Concat(q.Shards, d.growths.at(q.ID).Shards) {
		d.history.touch(shard)
		d.classify(shard)
	}
}

func (d *data) dropQueue(q Queue) {
	d.queues.Delete(q.ID)
	d.own(q, -1)
	byName := d.names.at(q.Tenant).fork()
	if byName.Delete(q.Name); byName.Len() > 0 {
		d.names.Set(q.Tenant, byName)
		return
	}
	d.touchTenants()
	d.names.Delete(q.Tenant)
	d.owned.Delete(q.Tenant)
}

func (d *data) own(q Queue, sign int) {
	o := d.owned.at(q.Tenant)
	o.partitions += sign * len(q.Shards)
	o.labels += sign * q.labels.counted()
	d.owned.Set(q.Tenant, o)
	if d.labels += sign * q.labels.counted(); q.Replicas >= 3 && q.Tenant != StagingTenant {
		d.ofThree += sign
	}
}

// put stores a new or changed placement, or forgets it.
func (d *data) put(p Placement) { d.store(p, !d.mayForget(p)) }

func (d *data) store(p Placement, keep bool) {
	if old, ok := d.placements.Get(p.Shard); ok {
		d.count(old, -1)
	}
	if keep {
		d.placements.Set(p.Shard, p)
		d.count(p, +1)
	} else {
		d.placements.Delete(p.Shard)
	}
	d.history.touch(p.Shard)
	d.classify(p.Shard)
}

func (d *data) count(p Placement, sign int) {
	add := func(counts map[uint64]int, hostID uint64) {
		if counts[hostID] += sign; counts[hostID] == 0 {
			delete(counts, hostID)
		}
	}
	if !p.Deleted {
		d.shards += sign
	}
	for _, r := range p.Replicas {
		if r.State == ReplicaRemoved {
			continue
		}
		if add(d.holding, r.HostID); !p.Deleted && r.State != ReplicaRetired {
			add(d.load, r.HostID)
		}
	}
}

// classify files a queue's shard under the work that the shard needs.
func (d *data) classify(shard uint64) {
	p, ok := d.placements.Get(shard)
	ok = ok && !p.Deleted && shard != ShardID
	_, why := d.leaver(p)
	include(&d.needs[NeedLost], shard, ok && why == "lost")
	include(&d.needs[NeedCopy], shard, ok && why == WhySilent && d.copies(p) < 2)
	include(&d.needs[NeedRepair], shard, ok && why == WhySilent && d.copies(p) >= 2)
	include(&d.needs[NeedDraining], shard, ok && why == "draining")
	include(&d.needs[NeedLayout], shard, ok && d.misfits(p))
}

func (d *data) classifyAll() {
	for shard := range d.placements.Scan {
		d.classify(shard)
	}
}

func (d *data) touchTenants() { d.history.tenants = d.version + 1 }

func (d *data) setTenant(t Tenant) {
	d.touchTenants()
	d.tenants.Set(t.ID, t)
	d.tenantIDs.Set(t.Name, t.ID)
}

func (d *data) dropTenant(t Tenant) {
	d.touchTenants()
	d.tenants.Delete(t.ID)
	d.tenantIDs.Delete(t.Name)
}

func (d *data) setToken(t AccessToken) {
	d.accessTokens.Set(t.ID, t)
	d.tokenIDs.Set(string(t.Hash[:]), t.ID)
}

func (d *data) dropToken(t AccessToken) {
	d.accessTokens.Delete(t.ID)
	d.tokenIDs.Delete(string(t.Hash[:]))
}

func (d *data) setCreation(key, queueID uint64) {
	d.dropCreation(key)
	d.created.Set(key, queueID)
	d.creations.Set(queueID, key)
}

func (d *data) dropCreation(key uint64) {
	if queueID, ok := d.created.Delete(key); ok {
		d.creations.Delete(queueID)
	}
}
