package fleetview

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/internal/advice"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// CacheOptions are what a Cache uses.
type CacheOptions struct {
	Self     uint64 // this host's id
	DataDir  string
	Log      *zap.Logger
	Identity *datadir.Identity
	Status   *Status
	Book     *AddressBook
	// OnChange is called with each newer view, in order, before the waiters wake. It may be nil.
	OnChange func(*catalog.View)
}

// Cache is the catalog as this host last saw it, in memory and on disk. It asks no other host. Safe for concurrent use.
type Cache struct {
	o       CacheOptions
	changed *task.Broadcast
	saved   atomic.Uint64 // the version on disk; 0 if that view may be wrong

	setMu sync.Mutex                   // orders the changes of view
	view  atomic.Pointer[catalog.View] // never nil
	told  atomic.Uint64                // the view's version, once OnChange has returned

	corrections atomic.Uint64 // counts the views that correct has replaced
}

// NewCache returns a cache with an empty catalog.
func NewCache(o CacheOptions) *Cache {
	c := &Cache{o: o, changed: task.NewBroadcast()}
	c.view.Store(catalog.NewState().Seal())
	return c
}

// Self returns this host's id.
func (c *Cache) Self() uint64 { return c.o.Self }

// Book returns the addresses of the hosts.
func (c *Cache) Book() *AddressBook { return c.o.Book }

// Others returns the ids of the other hosts of the catalog and of the list, in order.
func (c *Cache) Others() []uint64 { return c.o.Book.others(c.o.Self) }

// FleetName returns the fleet's id as text, or "" while this host knows no fleet.
func (c *Cache) FleetName() string { return c.o.Identity.Fleet() }

// Fleet returns the fleet's id, or zero while this host knows no fleet.
func (c *Cache) Fleet() catalog.FleetID {
	id, err := catalog.ParseFleetID(c.FleetName())
	if err != nil {
		panic("BUG: the host's identity has fleet " + err.Error())
	}
	return id
}

// Catalog returns the newest view; never nil.
func (c *Cache) Catalog() *catalog.View { return c.view.Load() }

// Changed returns a channel that is closed at the next newer view.
func (c *Cache) Changed() <-chan struct{} { return c.changed.Next() }

// Await returns nil once the view has at least a version, and OnChange has taken that view.
func (c *Cache) Await(ctx context.Context, version uint64) error {
	for {
		changed := c.Changed()
		if c.told.Load() >= version {
			return nil
		}
		if err := c.o.Status.tasks.Await(ctx, changed); err != nil {
			return err
		}
	}
}

// Set takes a view if it is newer, and of this host's fleet.
func (c *Cache) Set(v *catalog.View) { c.setUnlessCorrected(c.corrections.Load(), v) }

// setUnlessCorrected is Set for a view that may build on what the cache had after a number of corrections.
func (c *Cache) setUnlessCorrected(corrections uint64, v *catalog.View) {
	c.setMu.Lock()
	defer c.setMu.Unlock()
	if v != nil && v.Version() > c.Catalog().Version() && corrections == c.corrections.Load() {
		c.setLocked(v)
	}
}

func (c *Cache) setLocked(v *catalog.View) {
	if own := c.Fleet(); own != (catalog.FleetID{}) && v.Fleet() != own {
		c.o.Log.Error("a catalog of another fleet is refused", event.Is("foreign-catalog"),
			zap.Stringer("own", own), zap.Stringer("other", v.Fleet()))
		return
	}
	if v.RemovedHost(c.o.Self) {
		c.o.Status.Refuse(code.New(code.HostRefused, "host %d was removed from the fleet, and a removed id is never "+
			"used again: stop it; this machine joins again under another id, with an empty data directory (%s)",
			c.o.Self, advice.Join()))
	}
	c.view.Store(v)
	c.o.Book.update(v)
	if c.o.OnChange != nil {
		c.o.OnChange(v)
	}
	c.told.Store(v.Version())
	c.changed.Signal()
}

func (c *Cache) path() string { return filepath.Join(c.o.DataDir, datadir.CatalogFile) }

// Load reads the view of the last run. A damaged file is ignored, because the fleet has the original. A host that
// knows no fleet ignores the file too: a crash while the fleet was formed has left it, and the forming goes on.
func (c *Cache) Load() error {
	if c.FleetName() == "" {
		return nil
	}
	b, err := os.ReadFile(c.path())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return fmt.Errorf("read the copy of the catalog: %w", err)
	}
	v, err := catalog.DecodeView(b)
	if err != nil {
		c.o.Log.Warn("the copy of the catalog is not used", zap.String("path", c.path()), zap.Error(err))
		return nil
	}
	if fleet := v.Fleet().String(); fleet != c.FleetName() {
		return fmt.Errorf("data directory %s belongs to fleet %s, but its %s is of fleet %s: remove that file",
			c.o.DataDir, c.FleetName(), datadir.CatalogFile, fleet)
	}
	c.saved.Store(v.Version())
	c.view.Store(v)
	c.told.Store(v.Version())
	c.o.Book.update(v)
	return nil
}

// save writes the view for the next start, and returns false if the disk has that view already. After a failure the
// next call tries again.
func (c *Cache) save() (tried bool) {
	c.setMu.Lock()
	corrections, v := c.corrections.Load(), c.Catalog()
	c.setMu.Unlock()
	if v.Version() <= c.saved.Load() {
		return false
	}
	if err := datadir.ReplaceFile(c.path(), catalog.EncodeView(v)); err != nil {
		c.o.Log.Warn("the copy of the catalog cannot be written", zap.Error(err))
		return true
	}
	c.setMu.Lock()
	defer c.setMu.Unlock()
	if corrections == c.corrections.Load() {
		c.saved.Store(v.Version())
	}
	return true
}

// Placement returns where a shard's replicas live. The catalog's own placement is known before there is a catalog.
func (c *Cache) Placement(shard uint64) (catalog.Placement, bool) {
	if p, ok := c.Catalog().Placement(shard); ok {
		return p, true
	}
	if members := c.o.Identity.Members(); shard == catalog.ShardID && len(members) > 0 {
		return catalog.Placement{Shard: catalog.ShardID, Replicas: members}, true
	}
	return catalog.Placement{}, false
}

// OwnPlacements returns the shards that have, or had, a replica on this host.
func (c *Cache) OwnPlacements() []catalog.Placement {
	v := c.Catalog()
	var ps []catalog.Placement
	if _, ok := v.Placement(catalog.ShardID); !ok {
		if p, ok := c.Placement(catalog.ShardID); ok {
			if _, here := p.OnHost(c.o.Self); here {
				ps = append(ps, p)
			}
		}
	}
	for _, shard := range v.ShardsOf(c.o.Self) {
		p, _ := v.Placement(shard)
		ps = append(ps, p)
	}
	return ps
}

// Present returns this host's full replica of a queue's shard, running or not. The replica is 0 if there is none.
func (c *Cache) Present(shard uint64) datadir.ReplicaKey {
	p, _ := c.Catalog().Placement(shard)
	r, _ := p.OnHost(c.o.Self)
	if shard == catalog.ShardID || p.Deleted || r.Birth == catalog.BirthWitness || r.State == catalog.ReplicaRemoved {
		return datadir.ReplicaKey{Shard: shard}
	}
	return datadir.ReplicaKey{Shard: shard, Replica: uint64(r.ID)}
}

// IsFull says whether the catalog knows a replica, and not as a witness.
func (c *Cache) IsFull(shard, replica uint64) bool {
	p, _ := c.Catalog().Placement(shard)
	r, ok := p.Replica(queue.ReplicaID(replica))
	return ok && r.Birth != catalog.BirthWitness
}
