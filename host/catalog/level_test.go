package catalog

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// goldenLimits is a view of LevelLimits with a tenant that has limits, and one that has none.
func goldenLimits(v *View) *View {
	d := v.d.fork()
	d.level = LevelLimits
	d.tenants = tableOf(map[uint64]Tenant{2: {ID: 2, Name: "acme", Limits: Limits{1, 2, 3, 4}}, 3: {ID: 3, Name: "zeta"}})
	return &View{d: d}
}

func withTenants(t *testing.T, raised bool, tenants ...Tenant) *State {
	s := fleet(t, HostFull, HostFull, HostFull)
	if raised {
		apply(t, s, &RaiseLevel{LevelLimits}, code.OK)
	}
	for _, tenant := range tenants {
		apply(t, s, &PutTenant{tenant}, code.OK)
	}
	return s
}

func creation(operation uint64, tenant, name string, partitions uint32) *CreateQueue {
	return &CreateQueue{
		OperationID: operation, Tenant: tenant, Name: name, Options: queue.QueueOptions{Partitions: partitions}, Replicas: 3,
	}
}

func deletion(q Queue) *DeleteQueue {
	return &DeleteQueue{OperationID: 1, Tenant: q.Tenant, Name: q.Name, ExpectedID: q.ID}
}

func moveOf(q Queue, tenant, name string, replace uint64) *MoveQueue {
	return &MoveQueue{
		ExpectedID: q.ID, FromTenant: q.Tenant, FromName: q.Name, ToTenant: tenant, ToName: name, ReplaceID: replace,
	}
}

func TestOperationIDsAreATenantsOwn(t *testing.T) {
	s := withTenants(t, false, Tenant{Name: "a"}, Tenant{Name: "b"})
	early := apply(t, s, creation(1, "a", "early", 1), code.OK).Queue
	apply(t, s, creation(1, "b", "q", 1), code.MutationFenced) // as the first release applies it

	apply(t, s, &RaiseLevel{LevelLimits}, code.OK)
	apply(t, s, creation(1, "b", "q", 1), code.OK)
	apply(t, s, creation(1, "", "q", 1), code.OK)
	require.Contains(t, apply(t, s, creation(1, "a", "other", 1), code.MutationFenced).Detail, "operation_id")
	apply(t, s, deletion(early), code.OK)
	require.Contains(t, apply(t, s, creation(1, "a", "early", 1), code.MutationFenced).Detail, "deleted since")

	apply(t, s, &DeleteTenant{"a"}, code.OK)
	apply(t, s, &PutTenant{Tenant{Name: "a"}}, code.OK)
	apply(t, s, creation(1, "a", "early", 1), code.OK)
}

func TestOperationIDsAreBounded(t *testing.T) {
	s := withTenants(t, true)
	for id := uint64(1); id <= keptCreations+2; id++ {
		s.d.rememberCreation(Queue{ID: id, Tenant: DefaultTenant, OperationID: id})
	}
	require.Equal(t, keptCreations, s.d.created.Len())
	require.Nil(t, s.d.usedOperation(Queue{Tenant: DefaultTenant, OperationID: 2}))
	require.NotNil(t, s.d.usedOperation(Queue{Tenant: DefaultTenant, OperationID: 3}))
}

func TestTenantIDsAreNotUsedAgain(t *testing.T) {
	s := withTenants(t, false, Tenant{Name: "a"})
	apply(t, s, &RaiseLevel{LevelLimits}, code.OK)
	var last uint64
	for range 3 {
		id, _ := s.Seal().TenantID("a")
		require.Greater(t, id, last)
		last = id
		apply(t, s, &DeleteTenant{"a"}, code.OK)
		apply(t, s, &PutTenant{Tenant{Name: "a"}}, code.OK)
	}
}

func TestPartitionQuota(t *testing.T) {
	s := withTenants(t, true, Tenant{Name: "a", MaxQueues: 2, Limits: Limits{MaxPartitions: 6}})
	q := apply(t, s, creation(1, "a", "q", 2), code.OK).Queue
	require.Contains(t, apply(t, s, creation(2, "a", "r", 5), code.LimitReached).Detail, "--max-partitions")
	apply(t, s, &GrowQueue{Tenant: "a", Name: "q", ExpectedID: q.ID, Partitions: 7}, code.LimitReached)
	apply(t, s, &GrowQueue{Tenant: "a", Name: "q", ExpectedID: q.ID, Partitions: 4}, code.OK)
	require.EqualValues(t, 4, s.Seal().PartitionsOf("a"), "a growth counts before it is open")

	wide := apply(t, s, creation(3, StagingTenant, "wide", 3), code.OK).Queue
	apply(t, s, moveOf(wide, "a", "r", 0), code.LimitReached)
	apply(t, s, moveOf(wide, "nobody", "r", 0), code.NotPermitted)
	apply(t, s, creation(2, "a", "r", 1), code.OK)
	narrow := apply(t, s, creation(4, StagingTenant, "narrow", 1), code.OK).Queue
	require.Contains(t, apply(t, s, moveOf(narrow, "a", "third", 0), code.LimitReached).Detail, "2 queues")

	apply(t, s, &PutTenant{Tenant{Name: "a", MaxQueues: 1, Limits: Limits{MaxPartitions: 1}, Version: 1}}, code.OK)
	apply(t, s, moveOf(wide, "a", "q", q.ID), code.OK) // above both quotas, but no larger than before
}

func TestRaiseKeepsWhatTheFirstReleaseStored(t *testing.T) {
	s := withTenants(t, false, Tenant{Name: "big"})
	apply(t, s, &PutTenant{Tenant{Name: "new", Limits: Limits{MaxGroups: 1}}}, code.InvalidArgument)
	for i := range uint64(DefaultTenantPartitions/MaxPartitions + 1) {
		apply(t, s, creation(i+1, "big", fmt.Sprint("q", i), MaxPartitions), code.OK)
	}
	apply(t, s, moveOf(apply(t, s, creation(99, StagingTenant, "x", 1), code.OK).Queue, "typo", "q", 0), code.OK)
	_, known := s.Seal().TenantID("typo")
	require.True(t, known, "an owner without a record is served")
	queues := s.Seal().AllQueues()

	raised := apply(t, s, &RaiseLevel{LevelLimits}, code.OK)
	require.Equal(t, raised.Version, apply(t, s, &RaiseLevel{LevelLimits}, code.OK).Version)
	require.Equal(t, queues, s.Seal().AllQueues())
	require.Len(t, s.Seal().Tenants(), 2)
	apply(t, s, creation(50, "big", "q0", MaxPartitions), code.OK) // a program that creates its queue at each start
	apply(t, s, creation(51, "big", "more", 1), code.LimitReached)
}

func TestLimitsHaveOneEncoding(t *testing.T) {
	v, err := DecodeView(golden()["view-limits"])
	require.NoError(t, err)
	require.Equal(t, golden()["view-limits"], EncodeView(v))
	_, err = Decode(append(Encode(&PutTenant{Tenant{Name: "a", MaxBytes: 1}}), make([]byte, limitsBytes)...))
	require.Error(t, err)
	_, err = Decode(Encode(&RaiseLevel{LevelMessageMoves + 1}))
	require.Error(t, err, "a replica must stop at a level that it cannot apply")
}
