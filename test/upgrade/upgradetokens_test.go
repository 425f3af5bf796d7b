//go:build linux && upgrade

package upgrade

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/test/internal/rig"
)

// TestUpgradeTokens: no token with grants or an expiry exists while a host of the release could take it for a full one.
func TestUpgradeTokens(t *testing.T) {
	t.Parallel()
	onlyBelow(t, queue.LevelLimits)
	u := startRelease(t, 2, 1)
	u.oldCommand("token", "create", "default", "--role", "admin")
	withTerms := []*tierqv1.Token{
		{Grants: []string{"admin:q"}},
		{Roles: []string{"admin"}, ExpiresUnixMs: uint64(time.Now().Add(time.Hour).UnixMilli())},
	}
	u.swap(u.Full()[0], rig.Program(t))
	for _, h := range u.Full() {
		for _, token := range withTerms {
			_, err := u.Client(client.Options{Addrs: []string{h.API}}).CreateToken(t.Context(), token)
			require.ErrorContains(t, err, "finish the upgrade")
		}
	}
	u.swap(u.Full()[1], rig.Program(t))
	u.swap(u.Witness(), rig.Program(t))
	c := u.Client(client.Options{})
	tokens, err := c.ListTokens(t.Context())
	require.NoError(t, err)
	require.Len(t, tokens, 1)
	require.Equal(t, []string{"admin"}, tokens[0].Roles)
	for _, token := range withTerms {
		rig.Eventually(t, rig.ReadyWithin, "the token is made", func() error {
			_, err := c.CreateToken(t.Context(), token)
			return err
		})
	}
}
