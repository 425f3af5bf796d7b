package api

import (
	"context"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// catalogShard is the shard that the methods of Checks get for the catalog.
const catalogShard = 1

// CatalogStanding is the verdict on a host's replica of the catalog. The zero value means that there is none.
type CatalogStanding struct {
	// Heal says that the fleet rebuilds the quarantined replica without an operator's order.
	Quarantined, Heal bool
	// Serving says that this side of a dispute answers for the catalog.
	Disputed, Serving bool
}

func (s CatalogStanding) addTo(h *tierqv1.Host) {
	h.CatalogHeal, h.CatalogServing = s.Heal, s.Serving
	if s.Quarantined {
		h.CatalogStanding = "quarantined"
	} else if s.Disputed {
		h.CatalogStanding = "disputed"
	}
}

// checkTarget is a request of CheckService that names a partition or the catalog.
type checkTarget interface {
	GetQueue() string
	GetPartition() uint32
	GetCatalog() bool
}

// shardOf finds the shard of a request. The catalog has the records of all tenants, so only an operator may name it. A
// call without roles comes from another host, which has checked its caller.
func (s checkService) shardOf(ctx context.Context, m checkTarget) (uint64, error) {
	switch rights := RightsOf(ctx); {
	case !m.GetCatalog():
		return s.checks.Shard(ctx, m.GetQueue(), m.GetPartition())
	case rights.Roles != 0 && !rights.Has(RoleOperator):
		return 0, lacksRole("operator")
	case m.GetQueue() != "" || m.GetPartition() != 0:
		return 0, code.New(code.InvalidArgument, "catalog: leave out queue and partition, or leave out catalog")
	}
	return catalogShard, nil
}
