package fleetview

import (
	"bytes"
	"context"
	"fmt"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/queue/code"
)

// The catalog is in doubt while one of its replicas is quarantined or disputed. Any host's cache may then have come
// from that replica, and may even have a version that the catalog has not reached. Each host therefore corrects its
// cache when the doubt begins, changes or ends, and meanwhile takes views only from the replicas that serve.

// Standings says which replicas must not serve; see quarantine.Table.
type Standings interface {
	// Doubted says whether a replica of a shard has a standing.
	Doubted(shard uint64) bool
	Withheld(shard, hostID uint64) bool
	Halted(shard uint64) bool
}

// doubt names the hosts whose replicas of the catalog must not serve. It is "" unless the catalog is in doubt.
func (c *Client) doubt() string {
	if c.o.Standings == nil || !c.o.Standings.Doubted(catalog.ShardID) {
		return ""
	}
	var hosts []uint64
	p, _ := c.roster.Placement(catalog.ShardID)
	for _, r := range p.Seats() {
		if c.withheld(r.HostID) {
			hosts = append(hosts, r.HostID)
		}
	}
	return fmt.Sprint(hosts)
}

func (c *Client) withheld(hostID uint64) bool {
	return c.o.Standings != nil && c.o.Standings.Withheld(catalog.ShardID, hostID)
}

// Unverified says that the cache may have come from a replica that must not serve. No other host may get it.
func (c *Client) Unverified() bool { return c.doubt() != *c.verified.Load() }

// inDoubt says whether followInDoubt must keep the cache fresh.
func (c *Client) inDoubt() bool { return c.doubt() != "" || *c.verified.Load() != "" }

// followInDoubt reads the catalog once, corrects the cache if that is due, and pauses.
func (c *Client) followInDoubt(ctx context.Context) {
	doubt, known := c.doubt(), c.roster.Catalog()
	attempt, cancel := context.WithTimeout(ctx, attemptTimeout)
	defer cancel()
	unverified := c.Unverified()
	if unverified {
		attempt = ctx // A whole view may be large, so Read's own deadline applies.
	}
	v, err := c.Read(attempt)
	if err != nil {
		c.log.Debug("the catalog cannot be read now", zap.Error(err))
	} else if unverified && c.doubt() == doubt && c.roster.correct(known, v) {
		c.verified.Store(&doubt)
	}
	task.Pause(ctx, RetryPause)
}

// keep gives the cache a view that was asked for after a number of corrections. An unverified cache takes none, because
// its readers would look only at the changes since a view that may be wrong.
func (c *Client) keep(corrections uint64, v *catalog.View) {
	if !c.Unverified() {
		c.roster.setUnlessCorrected(corrections, v)
	}
}

// correct makes the cache equal to v, which was read linearizably while or after the cache had known. It returns false
// if the cache has moved beyond v meanwhile, which may be right.
func (c *Cache) correct(known, v *catalog.View) bool {
	c.setMu.Lock()
	defer c.setMu.Unlock()
	has := c.Catalog()
	if has.Version() > v.Version() && has != known {
		return false
	}
	if has.Version() != v.Version() || !bytes.Equal(catalog.EncodeView(has), catalog.EncodeView(v)) {
		c.saved.Store(0)
		c.setLocked(v.Replacing(has))
		c.corrections.Add(1) // A reader loads the count first, so it never pairs the new count with the wrong view.
	}
	return true
}

// RefuseWithheld returns METADATA_QUARANTINED if this host's replica must not serve.
func (c *Client) RefuseWithheld() error {
	if !c.withheld(c.roster.Self()) {
		return nil
	}
	return code.New(code.MetadataQuarantined, "the replica of the catalog on host %d differs from the others, and "+
		"serves nothing: ask another host", c.roster.Self())
}

// refuseHalted returns METADATA_QUARANTINED if a quarantine leaves no replica that can serve.
func (c *Client) refuseHalted() error {
	if c.o.Standings == nil || !c.o.Standings.Halted(catalog.ShardID) {
		return nil
	}
	return code.New(code.MetadataQuarantined, "a replica of the catalog is quarantined, and no sound replica can "+
		"serve: start the other full hosts, or see RB-30 of the runbook")
}

// asksAnother says whether a holder has refused for its quarantine, of which this host had not heard yet.
func (c *Client) asksAnother(err error) bool {
	return code.Is(err, code.MetadataQuarantined) && c.refuseHalted() == nil
}
