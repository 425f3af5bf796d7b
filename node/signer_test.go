package node

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/api"
)

func TestEveryHostKnowsASigner(t *testing.T) { fleettest.Run(t, testEveryHostKnowsASigner) }

func testEveryHostKnowsASigner(t *testing.T) {
	d, ctx := devFleet(t)
	one, other := d.Nodes[0], d.Nodes[1]
	id, text, err := one.CreateToken(ctx, api.TokenInfo{Roles: []string{"consume"}, SQS: true})
	require.NoError(t, err)
	keyID, secret := one.access.Credentials(text)

	require.NoError(t, other.member.Refresh(ctx))
	derived, caller, ok := other.access.Signer(keyID)
	require.True(t, ok)
	require.Equal(t, secret, derived)
	require.Equal(t, api.Caller{Tenant: "default", Roles: api.RoleConsume}, caller.Caller)
	require.Equal(t, api.Bearer{Caller: caller.Caller, Identity: api.Identity{TokenID: id}}, caller)
	bearer, _ := other.access.Bearer(text)
	require.Equal(t, caller, bearer)

	require.NoError(t, other.RevokeToken(ctx, id))
	_, _, ok = other.access.Signer(keyID)
	require.False(t, ok)
}
