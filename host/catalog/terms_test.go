package catalog

import (
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/code"
)

var limitedToken = AccessToken{
	ID: 5, Hash: [32]byte{6}, Tenant: DefaultTenant, Roles: RoleProduce, Grants: "produce:q", ExpiresMs: 7,
}

func limitedTask() Task {
	t := goldenTask
	t.Grants = "admin:q*"
	return t
}

func goldenTerms(v *View) *View {
	d := v.d.fork()
	d.level, d.tasks = LevelGrants, tableOf(map[uint64][]Task{4: {limitedTask(), failedTask}})
	d.setToken(limitedToken)
	return &View{d: d}
}

func TestTermsNeedTheirLevelAndOutlastASnapshot(t *testing.T) {
	s := withTenants(t, true)
	q := apply(t, s, creation(1, "", "q", 1), code.OK).Queue.ID
	start := startOf(q, 1)
	start.Task.Grants = "admin:q"
	apply(t, s, &RaiseLevel{LevelLabels}, code.OK)
	apply(t, s, &CreateAccessToken{limitedToken}, code.InvalidArgument)
	apply(t, s, start, code.InvalidArgument)

	apply(t, s, &RaiseLevel{LevelGrants}, code.OK)
	operator, long := limitedToken, limitedToken
	operator.Roles, long.Grants = RoleOperator, strings.Repeat("x", MaxGrantsBytes+1)
	apply(t, s, &CreateAccessToken{operator}, code.InvalidArgument)
	apply(t, s, &CreateAccessToken{long}, code.InvalidArgument)
	apply(t, s, &CreateAccessToken{limitedToken}, code.OK)
	apply(t, s, start, code.OK)
	read, err := DecodeView(EncodeView(s.Seal()))
	require.NoError(t, err)
	require.Equal(t, []AccessToken{limitedToken}, read.AccessTokens())
	require.Equal(t, "admin:q", read.Tasks(q)[0].Grants)

	apply(t, s, reportOf(q, 1, TaskCompleted, 0), code.OK)
	require.Empty(t, s.Seal().Tasks(q)[0].Grants)
}
