// Package access implements the commands that control who may do what: `tierq tenant` manages tenants and their quotas,
// `tierq token` manages access tokens, and `tierq trail` shows the audit log.
package access

import (
	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
)

// Commands returns the top-level commands tenant, token and trail.
func Commands(a *cli.App) []*cobra.Command {
	return []*cobra.Command{tenantCommand(a), tokenCommand(a), auditLogCommand(a)}
}
