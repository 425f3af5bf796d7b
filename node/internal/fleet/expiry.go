package fleet

import (
	"context"
	"time"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/queue/code"
)

const (
	// maxTokenDays catches an expiry in the wrong unit.
	maxTokenDays = 3660
	// keptExpired is how long an expired token stays, so that its bearer hears why the token is refused.
	keptExpired = 7 * 24 * time.Hour
	// spentPerCreation is above 1, so expired tokens go faster than new tokens come.
	spentPerCreation = 4
)

func checkExpiry(ms uint64, now time.Time) error {
	if ms == 0 || ms > uint64(now.UnixMilli()) && ms <= uint64(now.AddDate(0, 0, maxTokenDays).UnixMilli()) {
		return nil
	}
	return code.New(code.InvalidArgument, "expires_unix_ms: name a time within %d days after the host's, which is %s",
		maxTokenDays, now.UTC().Format(time.RFC3339))
}

// revokeSpent makes room for a new token. The next creation repeats what fails.
func (a *Access) revokeSpent(ctx context.Context, now time.Time) {
	compared, err := a.raft.Clock().Compared()
	if err != nil {
		return
	}
	now = time.UnixMilli(min(now.UnixMilli(), int64(compared))) // A clock that a host disputes must not end tokens.
	for _, id := range spentTokens(a.View().AccessTokens(), now) {
		if a.RevokeToken(ctx, id) != nil {
			return
		}
	}
}

// spentTokens picks some tokens that expired long ago. Once half of the room is taken, any expired token will do.
func spentTokens(all []catalog.AccessToken, now time.Time) (ids []uint64) {
	if len(all) < catalog.MaxAccessTokens/2 {
		now = now.Add(-keptExpired)
	}
	for _, t := range all {
		if t.ExpiresMs != 0 && t.ExpiresMs <= uint64(now.UnixMilli()) && len(ids) < spentPerCreation {
			ids = append(ids, t.ID)
		}
	}
	return ids
}
