package shard

import (
	"time"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
)

// The words of check.proto.
const (
	verdictEqual = "equal"

	standingQuarantined = "quarantined"
	standingUnproven    = "unproven"
)

// ofReplica returns a replica's element of a list, or nil.
func ofReplica[R interface{ GetReplicaId() uint64 }](list []R, id uint64) (none R) {
	for _, r := range list {
		if r.GetReplicaId() == id {
			return r
		}
	}
	return none
}

// timeCell is a time for a table; 0 gives an empty cell.
func timeCell(unixMs uint64) string {
	if unixMs == 0 {
		return ""
	}
	return cli.Cell(time.UnixMilli(int64(unixMs)))
}
