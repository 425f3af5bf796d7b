package api

import (
	"testing"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// An admin may read the diff of a tenant's queue, but the catalog has the records of all tenants.
func TestOnlyAnOperatorNamesTheCatalog(t *testing.T) {
	s := checkService{&Server{checks: fakeChecks{}}}
	admin := WithRights(t.Context(), Rights{Roles: RoleAdmin, ByToken: true})
	_, err := s.ShardDiff(admin, connect.NewRequest(&tierqv1.ShardDiffRequest{Catalog: true}))
	require.True(t, code.Is(err, code.NotPermitted), "%v", err)
	_, err = s.CheckStatus(admin, connect.NewRequest(&tierqv1.CheckStatusRequest{Catalog: true}))
	require.True(t, code.Is(err, code.NotPermitted), "%v", err)

	operator := WithRights(t.Context(), Rights{Roles: RoleOperator, ByToken: true})
	shard, err := s.shardOf(operator, &tierqv1.ShardDiffRequest{Catalog: true})
	require.NoError(t, err)
	require.EqualValues(t, catalogShard, shard)
	_, err = s.shardOf(operator, &tierqv1.ShardDiffRequest{Catalog: true, Queue: "q"})
	require.ErrorContains(t, err, "catalog: leave out queue")
}
