// Package doctor implements `tierq doctor`, the health check of a fleet.
//
// Most checks are in package node/doctor, which the web console uses too. This package fetches the data for those
// checks, adds its own checks of the hosts' /stats pages, and prints the findings. A run has these steps:
//
//  1. Check the hosts, their configurations and the tenants (hosts.go, config.go, tenants.go).
//  2. If many queues are cold, take their findings from a host's cached survey (cold.go).
//  3. Check the queues, groups and replicas of each tenant (queues.go, replicas.go, loops.go).
//  4. Check /stats of the hosts that --admin names (stats.go).
//  5. Print the findings, as rows or grouped by cause (report.go).
//
// The doctor must finish even if a part of the fleet hangs. Calls therefore have time limits, and all waits for a
// leader election share one budget (stalled.go).
package doctor

import (
	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
)

// Commands returns the top-level command doctor.
func Commands(a *cli.App) []*cobra.Command {
	return []*cobra.Command{doctorCommand(a)}
}
