package fleet

import (
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/catalog"
)

// A job makes a token of an hour every minute, for longer than the room for tokens would last.
func TestExpiredTokensMakeRoom(t *testing.T) {
	now, all := time.Unix(1e9, 0), []catalog.AccessToken{{ID: 1}}
	for id := uint64(2); id < catalog.MaxAccessTokens; id++ {
		now = now.Add(time.Minute)
		for _, spent := range spentTokens(all, now) {
			require.Equal(t, all[1].ID, spent)
			all = slices.Delete(all, 1, 2)
		}
		all = append(all, catalog.AccessToken{ID: id, ExpiresMs: uint64(now.Add(time.Hour).UnixMilli())})
	}
	require.InDelta(t, catalog.MaxAccessTokens/2, len(all), spentPerCreation)
	few := all[len(all)-10:]
	require.Empty(t, spentTokens(few, now.Add(keptExpired)))
	require.Len(t, spentTokens(few, now.Add(keptExpired+time.Hour)), spentPerCreation)
}
