package host

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/task"
)

// raiseSingle brings the catalog of a fleet that this host has formed alone to catalog.LevelSingle, before the host is
// ready. It returns false when ctx ends.
func (h *RaftHost) raiseSingle(ctx context.Context) bool {
	members := h.identity.Members()
	if len(members) != 1 || members[0].HostID != h.cfg.HostID {
		return true
	}
	for !h.Catalog().Reached(catalog.LevelSingle) && ctx.Err() == nil {
		r, err := h.ProposeCatalog(ctx, &catalog.RaiseLevel{Level: catalog.LevelSingle})
		if err = errors.Join(err, r.Err()); err != nil {
			h.log.Debug("the catalog's level is not raised yet", zap.Error(err))
			task.Pause(ctx, joinPause)
		}
	}
	return ctx.Err() == nil
}

// needsThird keeps the vote from a shard's second replica while no third voter can follow.
func (h *RaftHost) needsThird(m catalog.Move) error {
	there := h.mayHold
	if m.Shard == catalog.ShardID {
		there = h.isAlive
	}
	if h.Catalog().MayPromote(m, there) {
		return nil
	}
	return moveWaits(m, "no host can be the third voter: start the witness, or the third full host")
}

// mayHold says whether a host can be given a replica of a queue now. A witness needs no room for messages.
func (h *RaftHost) mayHold(hostID uint64) bool {
	if other, _ := h.Catalog().Host(hostID); other.Role == catalog.HostWitness {
		return h.isAlive(hostID)
	}
	return h.mayReceive(hostID)
}

func (h *RaftHost) isAlive(hostID uint64) bool {
	return h.Reachable(hostID)
}

// AwaitListed waits a few seconds for the hosts of this host's list that have not registered yet.
func (h *RaftHost) AwaitListed(ctx context.Context) {
	for begin := time.Now(); ; {
		changed := h.changed.Next()
		if !h.unregistered() || !h.changedWithin(ctx, changed, registrationWait-time.Since(begin)) {
			return
		}
	}
}

// KnownHosts returns the fleet's hosts as a data directory last recorded them; none for a new directory. It takes no
// lock and changes nothing.
func KnownHosts(dataDir string) ([]catalog.Host, error) {
	b, err := os.ReadFile(filepath.Join(dataDir, datadir.CatalogFile))
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	if err != nil {
		return nil, fmt.Errorf("read the copy of the catalog: %w", err)
	}
	v, err := catalog.DecodeView(b)
	if err != nil {
		return nil, nil // Open warns of a damaged copy, and does without.
	}
	return v.Hosts(), nil
}
