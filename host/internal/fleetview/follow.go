package fleetview

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"time"

	"connectrpc.com/connect"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/host/peer/peerv1"
)

const (
	// Two writes of the cache are saveRest times a write's duration apart, within these bounds.
	saveInterval    = time.Second
	maxSaveInterval = time.Minute
	saveRest        = 50
	// ownReplicaWait is how long this host's replica may be silent before the other hosts' versions are compared.
	ownReplicaWait = time.Second
	// watchWait is how long a watch lasts without news. A host that becomes a holder notices after that time.
	watchWait = 5 * time.Second
)

// Follow keeps the cache fresh until ctx ends: from this host's replica, or else by watching another host.
func (c *Client) Follow(ctx context.Context) {
	var saver sync.WaitGroup
	saver.Go(func() { c.keepSaved(ctx) })
	for ctx.Err() == nil {
		if c.inDoubt() {
			c.followInDoubt(ctx)
		} else if c.Holds() {
			c.roster.Set(c.o.Replica.View())
			c.awaitOwn(ctx)
		} else if err := c.watch(ctx); err != nil {
			c.log.Debug("the catalog cannot be watched now", zap.Error(err))
			task.Pause(ctx, RetryPause)
		}
	}
	saver.Wait()
	c.roster.save()
}

// awaitOwn waits for a change of this host's replica. A replica that was replaced while this host was away never
// changes again, so a newer view of another host is taken too.
func (c *Client) awaitOwn(ctx context.Context) {
	timer := time.NewTimer(ownReplicaWait)
	defer timer.Stop()
	select {
	case <-c.o.Applied:
	case <-ctx.Done():
	case <-timer.C:
		if hostID, newer := c.newerHost(); newer && !c.inDoubt() {
			if err := c.WatchAt(ctx, hostID); err != nil {
				c.log.Debug("a newer catalog cannot be read now", zap.Error(err))
			}
		}
	}
}

// newerHost returns the live host that reports the newest view, if that view is newer than this host's.
func (c *Client) newerHost() (hostID uint64, ok bool) {
	peers, most := c.o.Peers, c.roster.Catalog().Version()
	for _, id := range c.roster.Others() {
		if alive, _ := c.roster.Alive(id); alive && peers.Answers(id) && peers.CatalogVersion(id) > most {
			hostID, most = id, peers.CatalogVersion(id)
		}
	}
	return hostID, hostID != 0
}

// HostToWatch returns a host to ask for a newer view. Every host gets each view, but the holders get it first.
func (c *Client) HostToWatch() (uint64, error) {
	if hostID, ok := c.newerHost(); ok {
		return hostID, nil
	}
	others := c.roster.Others()
	holder, err := c.nextHolder()
	if len(others) > 0 && (c.roster.Catalog().Version() == 0 || err != nil || !c.o.Peers.Answers(holder)) {
		return others[rand.IntN(len(others))], nil
	}
	return holder, err
}

// watch asks one host for a newer view. It also returns nil if the wait has ended without news.
func (c *Client) watch(ctx context.Context) error {
	if c.roster.FleetName() == "" {
		select {
		case <-c.status.formed:
		case <-c.o.Applied: // this host's own replica has begun
		case <-ctx.Done():
		}
		return nil
	}
	hostID, err := c.HostToWatch()
	if err != nil {
		return err
	}
	return c.WatchAt(ctx, hostID)
}

// WatchAt waits for a newer view of a host, and takes it. The wait ends early if that host hangs or lags, and another
// host has a newer view.
func (c *Client) WatchAt(ctx context.Context, hostID uint64) error {
	ctx, cancel := context.WithTimeout(ctx, watchWait+HelloTimeout)
	var outrun sync.WaitGroup
	defer outrun.Wait()
	defer cancel()
	peers := c.o.Peers
	outrun.Go(func() {
		for task.Pause(ctx, c.o.ReportInterval); ctx.Err() == nil; task.Pause(ctx, c.o.ReportInterval) {
			_, newer := c.newerHost()
			lags := !peers.Answers(hostID) || peers.CatalogVersion(hostID) <= c.roster.Catalog().Version()
			if c.inDoubt() || newer && lags {
				cancel()
			}
		}
	})
	corrections, known, began := c.roster.corrections.Load(), c.roster.Catalog(), time.Now()
	resp, err := peers.Service(hostID).WatchCatalog(ctx, connect.NewRequest(&peerv1.WatchCatalogRequest{
		AfterVersion: known.Version(), WaitMs: uint32(watchWait.Milliseconds()), TakesCommands: c.takesCommands(known),
	}))
	if err != nil {
		return peer.FromConnect(err)
	}
	if _, err = c.take(corrections, known, resp.Msg); err == nil && resp.Msg.Version == known.Version() {
		task.Pause(ctx, RetryPause-time.Since(began)) // A host that closes answers at once, without news.
	}
	return err
}

// takesCommands says whether a view is to be brought up to date by commands. An empty view is not.
func (c *Client) takesCommands(known *catalog.View) bool {
	return known.Version() > 0 && known.Version() != c.misled.Load()
}

// take gives the cache the view of an answer to a host that has known. It returns once OnChange has taken that view.
func (c *Client) take(
	corrections uint64, known *catalog.View, news *peerv1.WatchCatalogResponse,
) (v *catalog.View, err error) {
	switch {
	case len(news.View) > 0:
		v, err = catalog.DecodeView(news.View)
	case len(news.Commands) == 0:
		v = known
	default:
		v, err = known.After(news.Commands)
	}
	if err == nil && v.Version() != news.Version {
		err = fmt.Errorf("an answer for version %d of the catalog leads to version %d", news.Version, v.Version())
	}
	if err != nil {
		c.misled.Store(known.Version())
		return nil, err
	}
	c.keep(corrections, v)
	return v, nil
}

// keepSaved writes the cache after each change, until ctx ends. A large catalog is written less often.
func (c *Client) keepSaved(ctx context.Context) {
	for ctx.Err() == nil {
		changed, began := c.roster.Changed(), time.Now()
		if c.roster.save() {
			task.Pause(ctx, max(saveInterval, min(saveRest*time.Since(began), maxSaveInterval)))
		} else {
			_ = c.status.tasks.Await(ctx, changed)
		}
	}
}
