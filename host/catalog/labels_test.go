package catalog

import (
	"fmt"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/code"
)

func labelSet(pairs ...string) LabelSet {
	m := map[string]string{}
	for i := 0; i < len(pairs); i += 2 {
		m[pairs[i]] = pairs[i+1]
	}
	return NewLabelSet(m)
}

// labelsOfSize has labels of so many bytes together.
func labelsOfSize(size int) LabelSet {
	var pairs []string
	for i := 0; size > 0; i, size = i+1, size-MaxLabelValueBytes {
		pairs = append(pairs, string(rune('a'+i)), strings.Repeat("v", min(size, MaxLabelValueBytes)-1))
	}
	return labelSet(pairs...)
}

func labelled(operation uint64, tenant, name string, l LabelSet) *CreateQueue {
	c := creation(operation, tenant, name, 1)
	c.Labels = l
	return c
}

func withLabels(t *testing.T, tenants ...Tenant) *State {
	s := withTenants(t, false, tenants...)
	apply(t, s, &RaiseLevel{LevelLabels}, code.OK)
	return s
}

// goldenLabels is a view of LevelLabels whose queue has labels.
func goldenLabels(v *View) *View {
	d := v.d.fork()
	q, _ := v.QueueByID(4)
	q.label(labelSet("b", "", "a", "é"), 3)
	d.level, d.wasSingle = LevelLabels, true
	d.putQueue(q)
	return &View{d: d}
}

func TestLabelsChangeByVersion(t *testing.T) {
	s := withTenants(t, true)
	apply(t, s, labelled(1, "", "q", labelSet("a", "1")), code.InvalidArgument) // below the level
	apply(t, s, &RaiseLevel{LevelLabels}, code.OK)
	id := apply(t, s, labelled(1, "", "q", labelSet("a", "1")), code.OK).Queue.ID
	has := func(version uint64, want map[string]string) {
		t.Helper()
		read, err := DecodeView(EncodeView(s.Seal()))
		require.NoError(t, err)
		q, _ := read.QueueByID(id)
		require.Equal(t, want, q.Labels)
		require.Equal(t, version, q.LabelsVersion)
	}
	apply(t, s, labelled(2, "", "q", labelSet("a", "other")), code.OK)
	has(1, map[string]string{"a": "1"})

	for range 2 {
		apply(t, s, &SetLabels{id, 1, labelSet("b", "2")}, code.OK)
		has(2, map[string]string{"b": "2"})
	}
	apply(t, s, &SetLabels{id, 1, labelSet("c", "3")}, code.MutationFenced)
	apply(t, s, &SetLabels{id + 1, 0, labelSet("c", "3")}, code.UnknownQueue)
	apply(t, s, &GrowQueue{Name: "q", ExpectedID: id, Partitions: 2}, code.OK)
	has(2, map[string]string{"b": "2"})
	apply(t, s, &SetLabels{QueueID: id, Version: 2}, code.OK)
	has(3, nil)
}

func TestBoundsOfOneQueuesLabels(t *testing.T) {
	s := withLabels(t)
	many := map[string]string{}
	for i := range MaxLabels + 1 {
		many[fmt.Sprint(i)] = ""
	}
	id := apply(t, s, labelled(1, "", "q", labelsOfSize(MaxQueueLabelBytes)), code.OK).Queue.ID
	for _, bad := range []LabelSet{
		NewLabelSet(many), labelsOfSize(MaxQueueLabelBytes + 1), labelSet("", "v"), labelSet("\xff", "v"),
		labelSet("k", "\xff"), labelSet(strings.Repeat("k", MaxLabelKeyBytes+1), ""),
		labelSet("k", strings.Repeat("v", MaxLabelValueBytes+1)),
	} {
		require.Error(t, bad.Check())
		apply(t, s, labelled(2, "", "r", bad), code.InvalidArgument)
		apply(t, s, &SetLabels{id, 1, bad}, code.InvalidArgument)
	}
}

func TestLargeLabelsAreBoundedForTenantAndFleet(t *testing.T) {
	const counted = 64 << 10
	s := withLabels(t, Tenant{Name: "a"}, Tenant{Name: "b"}, Tenant{Name: "c"}, Tenant{Name: "d"})
	large, operation := labelsOfSize(FreeLabelBytes+counted), uint64(0)
	create := func(tenant string, l LabelSet, want code.Code) Result {
		operation++
		r := s.Apply(operation, labelled(operation, tenant, fmt.Sprint("q", operation), l))
		require.Equal(t, want, r.Code, r.Detail)
		return r
	}
	for _, tenant := range []string{"a", "b", "c", "d"} {
		for range MaxTenantLabelBytes / counted {
			create(tenant, large, code.OK)
		}
		if tenant == "a" {
			require.Contains(t, create("a", labelsOfSize(FreeLabelBytes+1), code.LimitReached).Detail, "tenant a")
			restored := create(StagingTenant, large, code.OK).Queue
			apply(t, s, moveOf(restored, "a", "new", 0), code.LimitReached)
			apply(t, s, moveOf(restored, "a", "q1", 1), code.OK)
		}
	}
	require.Contains(t, create("", labelsOfSize(FreeLabelBytes+1), code.LimitReached).Detail, "fleet")
	small := create("", labelsOfSize(FreeLabelBytes), code.OK).Queue
	apply(t, s, &SetLabels{small.ID, 1, large}, code.LimitReached)
	apply(t, s, &SetLabels{QueueID: 2, Version: 1}, code.OK)
	apply(t, s, &SetLabels{small.ID, 1, large}, code.OK)
}

func TestLevelLabelsLeavesTheSingleServersRulesAlone(t *testing.T) {
	s := withLabels(t)
	apply(t, s, &RaiseLevel{LevelSingle}, code.InvalidArgument)
	apply(t, s, &Replicate{2, 1}, code.InvalidArgument)
	q := apply(t, s, creation(1, "", "q", 1), code.OK).Queue
	apply(t, s, &Reseat{Shard: q.Shards[0], ToHost: 1}, code.InvalidArgument)
	apply(t, s, &CreateQueue{OperationID: 2, Name: "q", Options: defaults(), Replicas: 1}, code.InvalidArgument)

	for _, levels := range [][]uint32{{LevelSingle, LevelLabels}, {LevelLabels, LevelSingle}} {
		s := NewState()
		first := []Replica{{ID: 1, HostID: 1, Birth: BirthInitial}}
		apply(t, s, &InitFleet{FleetID: FleetID{7}, Members: first}, code.OK)
		for _, level := range levels {
			apply(t, s, &RaiseLevel{level}, code.OK)
		}
		read, err := DecodeView(EncodeView(s.Seal()))
		require.NoError(t, err)
		require.True(t, read.Single())
		require.EqualValues(t, LevelLabels, read.Level())
	}
}

// BenchmarkSetLabels changes one of 1,000 labelled queues, and passes the view to a host that holds no catalog.
func BenchmarkSetLabels(b *testing.B) {
	s := NewState()
	s.d.fleet, s.d.level = FleetID{1}, LevelLabels
	for id := uint64(1); id <= 1000; id++ {
		q := Queue{ID: id, Name: fmt.Sprint("q", id), Options: defaults()}
		q.label(labelSet("a", "1", "b", "2", "c", "3", "d", "4", "e", "5", "f", strings.Repeat("v", 500)), 1)
		s.d.putQueue(q)
	}
	for version := uint64(1); b.Loop(); version++ {
		r := s.Apply(version, &SetLabels{7, version, labelSet("k", strings.Repeat(fmt.Sprint(version), 1100))})
		_, err := DecodeView(EncodeView(s.Seal()))
		require.NoError(b, err)
		require.NoError(b, r.Err())
	}
}
