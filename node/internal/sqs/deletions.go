package sqs

import (
	"cmp"
	"maps"
	"sync"
	"time"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/internal/sqs/wire"
)

// nameRest is how long AWS keeps the name of a deleted queue from being used again.
const nameRest = time.Minute

// Deletions remembers the queues that this process has seen vanish from the catalog. A nil *Deletions remembers
// nothing. Safe for concurrent use.
type Deletions struct {
	mu      sync.Mutex
	last    *catalog.View
	deleted map[catalog.QueueKey]time.Time
}

// Follow takes each new view of the catalog.
func (d *Deletions) Follow(v *catalog.View) {
	if d == nil {
		return
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.last == nil {
		d.last, d.deleted = v, map[catalog.QueueKey]time.Time{}
	}
	if v.Version() <= d.last.Version() {
		return
	}
	maps.DeleteFunc(d.deleted, func(_ catalog.QueueKey, at time.Time) bool { return time.Since(at) >= nameRest })
	changed, known := v.ChangedSince(d.last.Version())
	if !known {
		changed = d.last.Shards()
	}
	for _, shard := range changed {
		q, had := d.last.QueueOfShard(shard)
		if _, exists := v.Queue(q.Tenant, q.Name); had && !exists && q.Tenant != catalog.StagingTenant {
			d.deleted[q.Key()] = time.Now()
		}
	}
	d.last = v
}

func (d *Deletions) check(v *catalog.View, tenant, name string) error {
	if d == nil {
		return nil
	}
	d.Follow(v) // The host may have the view before it tells its listeners.
	d.mu.Lock()
	defer d.mu.Unlock()
	if time.Since(d.deleted[catalog.QueueKey{Tenant: cmp.Or(tenant, catalog.DefaultTenant), Name: name}]) < nameRest {
		return wire.QueueDeletedRecently.With(
			"You must wait 60 seconds after deleting a queue before you can create another with the same name.")
	}
	return nil
}
