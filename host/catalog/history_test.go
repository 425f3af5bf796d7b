package catalog

import (
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
	"pgregory.net/rapid"

	"github.com/tierq/tierq/queue/code"
)

func tableOf[V any](m map[uint64]V) (t table[uint64, V]) {
	for key, value := range m {
		t.Set(key, value)
	}
	return t
}

// indexed returns all that a view answers from its index.
func indexed(v *View) []any {
	out := []any{v.Load(), v.d.holding, v.ShardCount(), v.d.labels, v.d.ofThree, v.Owners(), v.AllQueues(),
		v.d.tenantIDs.Keys(), v.d.tokenIDs.Keys(), v.d.creations.Keys(), v.d.owned.Values()}
	for need := range Needs {
		out = append(out, v.Needing(need, 0, 1000))
	}
	return out
}

// seen returns all that a host reads of a shard.
func seen(v *View, shard uint64) []any {
	p, _ := v.Placement(shard)
	m, _ := v.Move(shard)
	q, _ := v.QueueOfShard(shard)
	return []any{p, m, q}
}

func TestAViewNamesWhatChanged(t *testing.T) {
	rapid.Check(t, func(r *rapid.T) {
		s := fleet(t, HostFull, HostFull, HostFull, HostFull, HostWitness)
		old, err := DecodeView(EncodeView(s.Seal()))
		require.NoError(r, err)
		for range rapid.IntRange(1, 200).Draw(r, "commands") {
			s.Apply(1, drawCommand(r))
			if rapid.IntRange(0, 2).Draw(r, "look") > 0 {
				continue
			}
			v, before := s.Seal(), indexed(old)
			changed, ok := v.ChangedSince(old.Version())
			require.True(r, ok)
			for shard := range v.d.nextShard {
				same := reflect.DeepEqual(seen(old, shard), seen(v, shard))
				require.True(r, same || slices.Contains(changed, shard), "shard %d", shard)
			}
			same := slices.Equal(old.Tenants(), v.Tenants()) && slices.Equal(old.Owners(), v.Owners())
			require.True(r, same || v.TenantsChangedSince(old.Version()))
			commands, ok := v.CommandsSince(old.Version())
			require.True(r, ok)
			next, err := old.After(commands)
			require.NoError(r, err)
			require.Equal(r, EncodeView(v), EncodeView(next))
			require.Equal(r, before, indexed(old), "the older view stays as it was")

			decoded, err := DecodeView(EncodeView(v))
			require.NoError(r, err)
			require.Equal(r, indexed(decoded), indexed(v))
			require.Len(r, v.Shards(), v.ShardCount())
			old = next
		}
	})
}

func TestTheHistoryIsBounded(t *testing.T) {
	s := fleet(t, HostFull, HostFull, HostFull)
	apply(t, s, &RaiseLevel{LevelCold}, code.OK)
	q := apply(t, s, &CreateQueue{OperationID: 1, Name: "q", Options: defaults(), Replicas: 3}, code.OK).Queue
	first := s.Seal()
	for version := range uint64(historyBytes/1000 + 1) {
		r := s.Apply(1, &SetLabels{q.ID, version, labelSet("k", fmt.Sprint(version, strings.Repeat("v", 1000)))})
		require.Equal(t, code.OK, r.Code)
	}
	v := s.Seal()
	_, ok := v.ChangedSince(first.Version())
	require.False(t, ok)
	_, ok = v.CommandsSince(v.Version() + 1)
	require.False(t, ok, "the reader is ahead")
	changed, ok := v.ChangedSince(v.Version() - 1000)
	require.True(t, ok)
	require.Equal(t, q.Shards, changed)

	commands, _ := v.CommandsSince(v.Version() - 1)
	_, err := first.After(commands)
	require.ErrorContains(t, err, "does not follow")
	_, err = first.After([][]byte{{commandVersion, 255}})
	require.Error(t, err)
}

func TestColdBounds(t *testing.T) {
	s := fleet(t, HostFull, HostFull, HostWitness)
	apply(t, s, &RaiseLevel{LevelLabels}, code.OK)
	apply(t, s, &PutTenant{Tenant{Name: "acme"}}, code.OK)
	fill := func(tenant string) (r Result) {
		for r.Code = code.OK; r.Code == code.OK; {
			id := s.d.nextQueue
			r = s.Apply(1, &CreateQueue{
				OperationID: id, Tenant: tenant, Name: fmt.Sprint("q", id), Options: defaults(), Replicas: 2, Witnesses: 1,
			})
		}
		return r
	}
	require.Equal(t, code.LimitReached, fill("acme").Code)
	require.Equal(t, DefaultTenantPartitions, s.Seal().QueueCount("acme"))
	require.Equal(t, code.NoPlacement, fill("").Code)
	require.Equal(t, MaxReplicasPerHost, s.Seal().Load()[1])

	apply(t, s, &RaiseLevel{LevelCold}, code.OK)
	require.Equal(t, code.LimitReached, fill("acme").Code)
	require.Equal(t, DefaultColdTenantPartitions, s.Seal().QueueCount("acme"))
}

// BenchmarkCreate creates a queue, seals the view, and passes the change to a host that holds no catalog.
func BenchmarkCreate(b *testing.B) {
	for _, n := range []int{1000, 100_000} {
		b.Run(fmt.Sprint(n), func(b *testing.B) {
			s := fleet(b, HostFull, HostFull, HostFull)
			s.Apply(1, &RaiseLevel{LevelCold})
			create := func() {
				id := s.d.nextQueue
				s.Apply(1, &CreateQueue{OperationID: id, Name: fmt.Sprint("q", id), Options: defaults(), Replicas: 3})
			}
			for range n {
				create()
			}
			known := s.Seal()
			for b.Loop() {
				s = &State{d: known.d.fork()}
				create()
				commands, _ := s.Seal().CommandsSince(known.Version())
				if next, err := known.After(commands); err != nil || next.Version() == known.Version() {
					b.Fatal(err)
				}
			}
		})
	}
}
