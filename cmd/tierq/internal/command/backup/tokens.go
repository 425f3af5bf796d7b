package backup

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/internal/advice"
	"github.com/tierq/tierq/internal/escape"
	"github.com/tierq/tierq/node/backup"
)

// listMissingTokens finds the tokens that existed at the time of the backup and are missing from the fleet. For each
// one it prints a `tierq token create` command on its own line of stderr. It returns an error only after a cancel. Any
// other failure is just a warning, because the queues are already restored.
func listMissingTokens(ctx context.Context, a *cli.App, fleet backup.Fleet, dir string, o backup.RestoreOptions) error {
	missing, err := fleet.MissingTokens(ctx, dir, o)
	if err != nil && cli.IsCancelled(ctx) {
		return err
	} else if err != nil {
		fleet.Note(fmt.Sprintf("warning: the tokens that the fleet lacks cannot be listed: %v", err))
	}
	if len(missing) > 0 {
		a.Note(fmt.Sprintf("the fleet lacks %d tokens that existed at the time of the backup. Create those that "+
			"you have not revoked since, and give their clients the new secrets:", len(missing)))
	}
	for _, t := range missing {
		fmt.Fprintln(a.Err, "  "+createCommandOf(t))
	}
	return nil
}

// createCommandOf returns the command line that creates a token like t.
func createCommandOf(t backup.Token) string {
	var flags advice.Flags
	if len(t.Roles) > 0 {
		flags = append(flags, "--role", strings.Join(t.Roles, ","))
	}
	for _, grant := range t.Grants {
		flags = append(flags, "--allow", grant)
	}
	if t.Name != "" {
		flags = append(flags, "--name", t.Name)
	}
	if t.SQS {
		flags = append(flags, "--sqs")
	}
	if t.ExpiresMs != 0 {
		flags = append(flags, "--expires", cli.Timestamp(t.ExpiresMs).UTC().Format(time.RFC3339))
	}
	line := advice.Command("tierq token create %s %s", t.Tenant, flags)
	// A token's name may contain control characters, which must not reach the terminal.
	return strings.Map(func(r rune) rune {
		if escape.Hidden(r) {
			return '?'
		}
		return r
	}, line[1:len(line)-1])
}
