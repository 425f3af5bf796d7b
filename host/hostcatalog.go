package host

import (
	"context"

	"github.com/tierq/tierq/host/catalog"
)

// The methods of RaftHost by which the catalog's replicas are compared.

// CatalogReplica returns the state of this host's full replica of the catalog, even if that state is quarantined. index
// is that of the last command that the replica has applied; 0 if it has applied none since its start or its last
// snapshot from another host. v is nil if no such replica runs.
func (h *RaftHost) CatalogReplica() (v *catalog.View, index uint64) {
	if _, runs := h.engine.CatalogReplica().FullID(); !runs {
		return nil, 0
	}
	return h.engine.Catalog.Applied()
}

// CheckpointCatalog commits an entry at which each full replica of the catalog calls Config.OnCatalogCheckpoint, and
// returns the entry's index. The catalog must have reached catalog.LevelCompare.
func (h *RaftHost) CheckpointCatalog(ctx context.Context) (index uint64, err error) {
	r, err := h.catalog.Change(ctx, catalog.Checkpoint())
	return r.Index, err
}
