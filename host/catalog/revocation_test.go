package catalog

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/code"
)

func goldenRevocations(v *View) *View {
	d := v.d.fork()
	d.level, d.revocations = LevelMessageMoves, 5
	return &View{d: d}
}

func TestALateCreationBringsNothingBack(t *testing.T) {
	token := AccessToken{ID: 6, Tenant: DefaultTenant, Roles: RoleBackup}
	for _, c := range []struct{ create, remove Command }{
		{&CreateAccessToken{token}, &RevokeAccessToken{token.ID}},
		{&PutTenant{Tenant{Name: "acme"}}, &DeleteTenant{"acme"}},
	} {
		s := spareFleet(t, 3, 0)
		late := &UnlessRevoked{0, c.create}
		apply(t, s, late, code.InvalidArgument)
		apply(t, s, &RaiseLevel{LevelMessageMoves}, code.OK)
		apply(t, s, late, code.OK)
		apply(t, s, late, code.OK)
		apply(t, s, c.remove, code.OK)
		apply(t, s, late, code.MutationFenced)
		v, err := DecodeView(EncodeView(s.Seal()))
		require.NoError(t, err)
		require.Empty(t, v.AccessTokens())
		require.Empty(t, v.Tenants())
		apply(t, s, &UnlessRevoked{v.Revocations(), c.create}, code.OK)
	}
	_, err := Decode(Encode(&UnlessRevoked{0, &RemoveHost{HostID: 1}}))
	require.ErrorIs(t, err, errMalformed)
}

func TestALateDecisionAboutAHostUndoesNoLaterOne(t *testing.T) {
	for _, c := range []struct{ first, second Command }{
		{&DrainHost{HostID: 4}, &DrainHost{HostID: 4, Cancel: true}},
		{&PauseRepair{HostID: 4, UntilMs: 1000}, &PauseRepair{HostID: 4}},
		{&SetStandby{HostID: 4, Standby: true}, &SetStandby{HostID: 4}},
	} {
		s := spareFleet(t, 4, 0)
		apply(t, s, &RaiseLevel{LevelMessageMoves}, code.OK)
		late := &UnlessRevoked{0, c.first}
		apply(t, s, late, code.OK)
		apply(t, s, &UnlessRevoked{1, c.first}, code.OK) // A repetition changes nothing, and fences nothing.
		apply(t, s, &UnlessRevoked{1, c.second}, code.OK)
		apply(t, s, late, code.MutationFenced)
		require.EqualValues(t, 2, s.Seal().Revocations())
	}
}
