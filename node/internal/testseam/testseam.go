// Package testseam lets node/nodetest reach into a host without adding to the API of package node. Only Go code of
// this module can come here: no file, flag or call leads to it.
package testseam

import (
	"go.uber.org/zap"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/node/internal/fleet"
)

// Host is a running host.
type Host struct {
	Raft   *host.RaftHost
	Member *fleet.Member
	// Stop hands homes and leaders over and stops the host. Kill stops the host without that.
	Stop, Kill func() error
}

// Open is node.Open of a node.Config, with a Raft host that adjust has set up. Package node sets the variable.
var Open func(config any, log *zap.Logger, adjust func(*host.Config)) (*Host, error)
