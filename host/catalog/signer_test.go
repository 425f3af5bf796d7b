package catalog

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/code"
)

func TestOnlyMarkedTokensSign(t *testing.T) {
	token := func(id uint64, roles Roles) *CreateAccessToken {
		return &CreateAccessToken{AccessToken{ID: id, Hash: [32]byte{byte(id)}, Tenant: DefaultTenant, Roles: roles}}
	}
	s, marked := withTenants(t, true), token(0xab, RoleProduce|MarkSQS)
	apply(t, s, marked, code.InvalidArgument) // as a host of the release decides
	apply(t, s, &RaiseLevel{LevelLabels}, code.OK)
	apply(t, s, marked, code.OK)
	apply(t, s, token(1, RoleProduce), code.OK)
	apply(t, s, token(2, MarkSQS), code.InvalidArgument)
	apply(t, s, token(3, RoleOperator|RoleAdmin|MarkSQS), code.InvalidArgument)

	const keyID = "TQAK00000000000000AB"
	found, ok := s.Seal().Signer(keyID)
	require.True(t, ok)
	require.Equal(t, marked.Token, found)
	require.Equal(t, []string{"produce"}, found.Roles.Names())
	for _, other := range []string{"", "TQAK0000000000000001", strings.ToLower(keyID), "TQAKAB", keyID[4:]} {
		_, ok := s.Seal().Signer(other)
		require.False(t, ok, other)
	}
	apply(t, s, &RevokeAccessToken{ID: 0xab}, code.OK)
	_, ok = s.Seal().Signer(keyID)
	require.False(t, ok)
}

func TestSecretAccessKey(t *testing.T) {
	secret := func(key, fleet, id, hash byte) string {
		v := &View{d: data{macKey: [32]byte{key}, fleet: FleetID{fleet}}}
		return v.SecretAccessKey(AccessToken{ID: uint64(id), Hash: [32]byte{hash}})
	}
	golden := secret(1, 2, 3, 4)
	require.Equal(t, "NNWZ3UNEYLIWXAW6FLVVDLINRJQI7IBNIOJS7RYB", golden,
		"a change ends every credential that was given out")
	others := []string{secret(9, 2, 3, 4), secret(1, 9, 3, 4), secret(1, 2, 9, 4), secret(1, 2, 3, 9)}
	require.NotContains(t, others, golden)
}
