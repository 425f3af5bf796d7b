package backup

import (
	"cmp"
	"context"
	"slices"
	"time"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// TokenLister lists a fleet's tokens. A Client should be one, as *client.Client is; otherwise backups list no tokens.
type TokenLister interface {
	ListTokens(ctx context.Context) ([]*tierqv1.Token, error)
}

// tokens returns the fleet's tokens in the tenants that f covers.
func (f Fleet) tokens(ctx context.Context) (tokens []Token, err error) {
	err = f.As(ctx, "", func(c Client) error {
		lister, ok := c.(TokenLister)
		if !ok {
			return nil
		}
		list, err := lister.ListTokens(ctx)
		for _, t := range list {
			if f.Tenant == "" || f.Tenant == t.Tenant {
				tokens = append(tokens, tokenOf(t))
			}
		}
		return err
	})
	return tokens, err
}

// MissingTokens returns the tokens that a backup lists, that have not expired, and that the fleet lacks. It covers the
// tenants that Restore brings back whole and under their own names, so a restore of one queue lacks no token.
func (f Fleet) MissingTokens(ctx context.Context, dir string, o RestoreOptions) ([]Token, error) {
	if o.oneQueue() {
		return nil, nil
	}
	m, shares, err := f.open(ctx, dir, o)
	if err != nil {
		return nil, err
	}
	saved, err := m.readTokens(dir)
	if len(saved) == 0 {
		return nil, err
	}
	have, err := f.tokens(ctx)
	if err != nil {
		return nil, err
	}
	restored := map[string]bool{}
	for _, s := range shares {
		from := cmp.Or(s.from.Name, DefaultTenant)
		restored[from] = from == cmp.Or(s.into, DefaultTenant)
	}
	return lacking(slices.DeleteFunc(saved, func(t Token) bool { return !restored[t.Tenant] }), have, time.Now()), nil
}

// lacking matches each token of have with one saved token of the same purpose, and returns the other saved ones.
// Expired tokens count on neither side.
func lacking(saved, have []Token, now time.Time) (missing []Token) {
	valid := func(t Token) bool { return t.ExpiresMs == 0 || t.ExpiresMs > uint64(now.UnixMilli()) }
	spare := map[string]int{}
	for _, t := range have {
		if valid(t) {
			spare[t.purpose()]++
		}
	}
	for _, t := range saved {
		if !valid(t) {
			continue
		}
		if spare[t.purpose()]--; spare[t.purpose()] < 0 {
			missing = append(missing, t)
		}
	}
	return missing
}
