package access

import (
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/tierq/tierq/cmd/tierq/internal/cli"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/notation"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// maxTokenDays is the hosts' bound of an expiry.
const maxTokenDays = 3660

// limitFlags limit a new token to some queues, and to a time.
type limitFlags struct {
	allow   []string
	expires string
}

func (f *limitFlags) add(c *cobra.Command) {
	c.Flags().StringSliceVar(&f.allow, "allow", nil,
		"instead of --role: grant a role on some queues only (an ACL), such as produce:orders or 'consume:mail-*'; "+
			"may be repeated")
	c.Flags().StringVar(&f.expires, "expires", "",
		"when the token expires: a duration such as 90d, or a time such as 2030-01-02T15:04:05Z (default: never)")
}

// apply refuses an empty flag too: an unset variable of a script would widen the token.
func (f *limitFlags) apply(c *cobra.Command, t *tierqv1.Token) error {
	grants, err := api.ParseGrants(f.allow)
	switch {
	case err != nil:
		return cli.Usagef("--allow: %v", err)
	case c.Flags().Changed("allow") && len(t.Roles) > 0:
		return cli.Usagef("--role and --allow cannot be combined: write a role for all queues as --allow 'consume:*'")
	case grants == "" && len(t.Roles) == 0:
		return cli.Usagef(
			"a token needs a role: give --role produce, consume, admin or operator, or --allow ROLE:QUEUE")
	}
	t.Grants = grants.List()
	if c.Flags().Changed("expires") {
		t.ExpiresUnixMs, err = parseExpiry(f.expires, time.Now())
	}
	return err
}

func parseExpiry(text string, now time.Time) (unixMs uint64, _ error) {
	at, err := notation.ParseFuture(text, now)
	if err != nil {
		return 0, cli.Usagef("--expires %v", err)
	}
	if life := at.Sub(now); life < time.Second || life > maxTokenDays*24*time.Hour {
		return 0, cli.Usagef(
			"--expires %.80q: choose 1s to %dd from now, or leave the flag out for a token without an end",
			text, maxTokenDays)
	}
	return uint64(at.UnixMilli()), nil
}

// limitCells returns the columns GRANTS and EXPIRES.
func limitCells(t *tierqv1.Token) (grants string, expires any) {
	if t.ExpiresUnixMs != 0 {
		expires = cli.Timestamp(t.ExpiresUnixMs)
	}
	return strings.Join(t.Grants, ","), expires
}

func hasExpired(t *tierqv1.Token) bool {
	return t.ExpiresUnixMs != 0 && !time.Now().Before(cli.Timestamp(t.ExpiresUnixMs))
}

// withLimits adds the terms of a new token to its row. Without terms the secret stays the last word, for scripts.
func withLimits(out *cli.Table, t *tierqv1.Token) *cli.Table {
	if grants, expires := limitCells(t); grants != "" || expires != nil {
		out.Columns, out.Rows[0] = append(out.Columns, "GRANTS", "EXPIRES"), append(out.Rows[0], grants, expires)
	}
	return out
}
