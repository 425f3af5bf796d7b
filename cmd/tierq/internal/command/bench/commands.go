// Package bench implements `tierq bench`, which measures the throughput and latency of publishes to temporary queues.
// The command compares the results with two baselines: one fdatasync on the local disk, and a loop on the leader that
// only proposes Raft entries.
package bench

import (
	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
)

// Commands returns the top-level command bench.
func Commands(a *cli.App) []*cobra.Command {
	return []*cobra.Command{benchCommand(a)}
}
