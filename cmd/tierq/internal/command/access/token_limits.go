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

// maxTokenDays is the longest lifetime of an expiring token that the hosts accept, in days.
const maxTokenDays = 3660

// limitFlags holds --allow and --expires, which restrict a new token to some queues and give it an expiry time.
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

// apply validates the flags, and sets the grants and the expiry of t. A flag with an empty value is refused, because an
// unset variable in a script would otherwise create a token with more rights than intended.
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

// limitCells returns a token's values for the columns GRANTS and EXPIRES.
func limitCells(t *tierqv1.Token) (grants string, expires any) {
	if t.ExpiresUnixMs != 0 {
		expires = cli.Timestamp(t.ExpiresUnixMs)
	}
	return strings.Join(t.Grants, ","), expires
}

func hasExpired(t *tierqv1.Token) bool {
	return t.ExpiresUnixMs != 0 && !time.Now().Before(cli.Timestamp(t.ExpiresUnixMs))
}

// withLimits appends the columns GRANTS and EXPIRES to the row of a new token, if the token has grants or an expiry.
// Otherwise the secret stays in the last column, where scripts expect it.
func withLimits(out *cli.Table, t *tierqv1.Token) *cli.Table {
	if grants, expires := limitCells(t); grants != "" || expires != nil {
		out.Columns, out.Rows[0] = append(out.Columns, "GRANTS", "EXPIRES"), append(out.Rows[0], grants, expires)
	}
	return out
}
