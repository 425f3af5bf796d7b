package doctor

import (
	"slices"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

const codeMetadataQuarantined = "METADATA_QUARANTINED"

// Catalog stands for the catalog in the methods of Partition. No queue has its name.
var Catalog = Partition{Queue: "(catalog)"}

// catalogReplicas reports the replicas of the catalog that a comparison has found to differ.
func (e *Examination) catalogReplicas(hosts []*tierqv1.Host) {
	for _, h := range hosts {
		if h.CatalogStanding != standingQuarantined {
			continue
		}
		kind := catalogQuarantineWaits
		if h.CatalogHeal {
			kind = catalogQuarantineHeals
		}
		if f := e.find(kind, ofHost(h.Id)); f != nil {
			f.say("%s", Catalog.wrongAdvice(h.Id, "", h.CatalogHeal))
		}
	}
	if slices.ContainsFunc(hosts, func(h *tierqv1.Host) bool { return h.CatalogStanding == standingDisputed }) {
		serving := uint64(0)
		if i := slices.IndexFunc(hosts, (*tierqv1.Host).GetCatalogServing); i >= 0 {
			serving = hosts[i].Id
		}
		if f := e.find(catalogUndecided, subject{name: "catalog"}); f != nil {
			f.say("%s", Catalog.undecidedAdvice(serving))
		}
	}
}

// CatalogFindings returns what doctor says of the catalog's replicas.
func CatalogFindings(hosts []*tierqv1.Host) []Finding {
	e := new(Examination)
	e.catalogReplicas(hosts)
	return e.findings
}
