package catalog

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/code"
)

// goldenLayouts is a view with a change of all layouts, a repair and a pause.
func goldenLayouts(v *View) *View {
	d := v.d.fork()
	d.level, d.newLayout = LevelLayouts, Layout{2, 1}
	d.relayouts = tableOf(map[uint64]relayout{0: {}, 4: {4, Layout{5, 0}}})
	d.repairs = map[uint64]Repair{1: {Due: true}, 3: {PausedUntilMs: 9}}
	return &View{d: d}
}

// mixed is a catalog with queues of 2 + 1 whose partitions were never used, beside a third full host.
func mixed(t *testing.T, level uint32, names ...string) (s *State, queues []Queue) {
	s = fleet(t, HostFull, HostFull, HostWitness)
	apply(t, s, &RaiseLevel{level}, code.OK)
	for i, name := range names {
		create := &CreateQueue{OperationID: uint64(i + 1), Name: name, Options: defaults(), Replicas: 2, Witnesses: 1}
		queues = append(queues, apply(t, s, create, code.OK).Queue)
	}
	apply(t, s, &RegisterHost{host(4, HostFull)}, code.OK)
	return s, queues
}

// step makes a shard's next move towards its layout, to its end.
func step(t *testing.T, s *State, shard uint64) {
	t.Helper()
	apply(t, s, s.Seal().ReshapingOf([]uint64{shard}, Health{Takes: everywhere})[0].Command(), code.OK)
	m, _ := s.Seal().Move(shard)
	for _, e := range []MoveEvent{MoveAdded, MovePromoted, MoveLeft, MoveCleared, MoveDone} {
		apply(t, s, &MoveReport{Shard: shard, To: m.To, Event: e}, code.OK)
	}
	require.Empty(t, s.Seal().Moves())
}

func TestLayoutsNeedTheirLevel(t *testing.T) {
	s, queues := mixed(t, LevelLabels, "q")
	shard := queues[0].Shards[0]
	for _, c := range []Command{
		&SetLayout{Layout: Layout{3, 0}}, &CancelLayout{}, &SetRepair{HostID: 1, Due: true}, &PauseRepair{1, 5},
		&StartMove{shard, 3, 4}, &Reseat{shard, 0, 4}, &Reseat{shard, 1, 0},
	} {
		apply(t, s, c, code.InvalidArgument)
	}
}

func TestOnlyTheLayoutAllowsAnotherRole(t *testing.T) {
	s, queues := mixed(t, LevelLayouts, "q")
	q, shard := queues[0], queues[0].Shards[0]
	apply(t, s, &StartMove{shard, 3, 4}, code.InvalidArgument)
	apply(t, s, &Reseat{shard, 0, 4}, code.MutationFenced)
	apply(t, s, &Reseat{shard, 1, 0}, code.MutationFenced)
	apply(t, s, &SetLayout{q.ID, Layout{4, 0}}, code.InvalidArgument)
	apply(t, s, &SetLayout{q.ID, Layout{5, 0}}, code.NoPlacement)
	apply(t, s, &SetLayout{q.ID + 1, Layout{3, 0}}, code.UnknownQueue)

	apply(t, s, &SetLayout{q.ID, Layout{3, 0}}, code.OK)
	apply(t, s, &Reseat{shard, 3, 0}, code.MutationFenced) // two voters would stop with either host
	step(t, s, shard)
	p, _ := s.Seal().Placement(shard)
	require.Equal(t, Replica{ID: 3, HostID: 3, Birth: BirthWitness, State: ReplicaRetired}, p.Replicas[2])
	require.Equal(t, Replica{ID: 4, HostID: 4, Birth: BirthNonVoting, Member: true}, p.Replicas[3])
	_, isSet := s.Seal().NewLayout()
	require.False(t, isSet, "one queue's layout is not the fleet's")
}

func TestCancelSparesFinishedQueues(t *testing.T) {
	s, queues := mixed(t, LevelLayouts, "done", "waits", "deleted")
	all := &SetLayout{Layout: Layout{3, 0}}
	apply(t, s, all, code.OK)
	version := apply(t, s, all, code.OK).Version
	require.Equal(t, version, apply(t, s, all, code.OK).Version)
	step(t, s, queues[0].Shards[0])
	apply(t, s, &DeleteQueue{Name: "deleted"}, code.OK)
	require.Equal(t, 1, s.Seal().CountNeeding(NeedLayout))

	read, err := DecodeView(EncodeView(s.Seal()))
	require.NoError(t, err)
	s = &State{d: read.d.fork()}
	apply(t, s, &CancelLayout{}, code.OK)
	for name, want := range map[string]Layout{"done": {3, 0}, "waits": {2, 1}} {
		q, _ := s.Seal().Queue("", name)
		require.Equal(t, want, q.Layout(), name)
	}
	_, isSet := s.Seal().NewLayout()
	require.False(t, isSet)

	apply(t, s, all, code.OK)
	step(t, s, queues[1].Shards[0])
	require.Zero(t, s.d.relayouts.Len(), "a change that has ended leaves no record")
	apply(t, s, &CancelLayout{}, code.OK)
	l, _ := s.Seal().NewLayout()
	require.Equal(t, Layout{3, 0}, l)
}

func TestForecastIsWhatHappens(t *testing.T) {
	s, queues := mixed(t, LevelLayouts, "a", "b")
	for id := uint64(5); id <= 6; id++ {
		apply(t, s, &RegisterHost{host(id, HostFull)}, code.OK)
	}
	shards := []uint64{queues[0].Shards[0], queues[1].Shards[0]}
	for _, l := range []Layout{{5, 0}, {2, 1}} {
		want := s.Seal().Load()
		blocked := s.Seal().Forecast(shards, func(Queue) Layout { return l }, func(_, hostID uint64, comes bool) {
			if want[hostID]--; comes {
				want[hostID] += 2
			} else if want[hostID] == 0 {
				delete(want, hostID)
			}
		})
		require.Empty(t, blocked)
		apply(t, s, &SetLayout{Layout: l}, code.OK)
		for _, shard := range shards {
			for s.Seal().Needs(shard, NeedLayout) {
				step(t, s, shard)
			}
			p, _ := s.Seal().Placement(shard)
			for _, r := range p.Replicas {
				if r.State == ReplicaRetired {
					apply(t, s, &ReplicaReport{Shard: shard, Replica: r.ID, Kind: ReportRemoved}, code.OK)
				}
			}
		}
		require.Equal(t, want, s.Seal().Load(), l)
	}
}

func TestPauseEndsARepair(t *testing.T) {
	s, _ := mixed(t, LevelLayouts, "q")
	apply(t, s, &SetRepair{HostID: 9, Due: true}, code.UnknownHost)
	apply(t, s, &SetRepair{HostID: 3, Due: true}, code.OK)
	require.Equal(t, 1, s.Seal().CountNeeding(NeedRepair))
	apply(t, s, &SetRepair{HostID: 1, Due: true}, code.OK)
	require.Equal(t, []int{1, 0}, []int{s.Seal().CountNeeding(NeedCopy), s.Seal().CountNeeding(NeedRepair)})

	apply(t, s, &PauseRepair{1, 100}, code.OK)
	require.Zero(t, s.Seal().CountNeeding(NeedCopy))
	apply(t, s, &SetRepair{1, true, 99}, code.MutationFenced) // decided before the pause
	apply(t, s, &SetRepair{1, true, 100}, code.OK)
	require.Equal(t, Repair{Due: true}, s.Seal().Repair(1))

	apply(t, s, &PauseRepair{4, 100}, code.OK)
	apply(t, s, &RemoveHost{HostID: 4}, code.OK)
	require.Zero(t, s.Seal().Repair(4))
}
