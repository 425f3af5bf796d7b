package catalog

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/code"
)

func goldenBackup(v *View) *View {
	d := v.d.fork()
	d.level, d.backupMs = LevelKeep, 1_800_000_000_000
	return &View{d: d}
}

func TestRecordBackup(t *testing.T) {
	s := withLabels(t)
	apply(t, s, &RecordBackup{9}, code.InvalidArgument) // below the level
	apply(t, s, &RaiseLevel{LevelKeep}, code.OK)
	apply(t, s, &RecordBackup{}, code.InvalidArgument)
	require.Zero(t, s.Seal().LastBackupMs())
	for _, ms := range []uint64{9, 9000, 12} { // The second time is that of a clock that was ahead.
		version := apply(t, s, &RecordBackup{ms}, code.OK).Version
		require.Equal(t, version, apply(t, s, &RecordBackup{ms}, code.OK).Version)
		v, err := DecodeView(EncodeView(s.Seal()))
		require.NoError(t, err)
		require.Equal(t, ms, v.LastBackupMs())
	}
}

func TestBackupRole(t *testing.T) {
	roles, err := ParseRoles([]string{"backup", "consume"})
	require.NoError(t, err)
	require.Equal(t, []string{"consume", "backup"}, (roles | MarkSQS).Names())

	s := withLabels(t)
	apply(t, s, &PutTenant{Tenant{Name: "shop"}}, code.OK)
	good := AccessToken{ID: 1, Tenant: DefaultTenant, Roles: RoleBackup}
	apply(t, s, &RaiseLevel{LevelForget}, code.OK)
	apply(t, s, &CreateAccessToken{good}, code.InvalidArgument) // An older host could still read this catalog.
	apply(t, s, &RaiseLevel{LevelKeep}, code.OK)
	for _, bad := range []AccessToken{
		{ID: 1, Tenant: "shop", Roles: RoleBackup},
		{ID: 1, Tenant: DefaultTenant, Roles: RoleBackup | MarkSQS},
		{ID: 1, Tenant: DefaultTenant, Roles: RoleBackup, Grants: "consume:*"},
	} {
		require.Contains(t, apply(t, s, &CreateAccessToken{bad}, code.InvalidArgument).Detail, "all tenants")
	}
	apply(t, s, &CreateAccessToken{good}, code.OK)
}
