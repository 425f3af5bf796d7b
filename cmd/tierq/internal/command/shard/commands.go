// Package shard implements the commands that inspect and repair replicas. A shard is the Raft group of one partition.
// `tierq shard` compares the replicas of a shard, rebuilds a damaged replica, ends a quarantine, and turns a stopped
// host's data into a backup. `tierq wal` reads a host's Raft log from disk.
package shard

import (
	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
)

// Commands returns the top-level commands shard and wal.
func Commands(a *cli.App) []*cobra.Command {
	return []*cobra.Command{shardCommand(a), walCommand(a)}
}
