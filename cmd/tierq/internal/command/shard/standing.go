package shard

import (
	"time"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
)

// These are values of the string fields verdict and standing, as check.proto defines them.
const (
	verdictEqual = "equal"

	standingQuarantined = "quarantined"
	standingUnproven    = "unproven"
)

// ofReplica returns the element of list that belongs to the replica with the given id, or nil if there is none.
func ofReplica[R interface{ GetReplicaId() uint64 }](list []R, id uint64) (none R) {
	for _, r := range list {
		if r.GetReplicaId() == id {
			return r
		}
	}
	return none
}

// timeCell formats Unix milliseconds for a table. The value 0 gives an empty cell.
func timeCell(unixMs uint64) string {
	if unixMs == 0 {
		return ""
	}
	return cli.Cell(time.UnixMilli(int64(unixMs)))
}
