package host

import (
	"testing"

	"github.com/lni/dragonboat/v4/raftpb"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/lifecycle"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/store"
	"github.com/tierq/tierq/wal"
)

// logWith opens the log of replica 1 of shard 7, and saves one entry for each term. The entries hold no valid command.
func logWith(t *testing.T, dir string, state raftpb.State, terms ...uint64) lifecycle.AnchoredLog {
	log, err := wal.Open(wal.Options{Dir: dir})
	require.NoError(t, err)
	t.Cleanup(func() { require.NoError(t, log.Close()) })
	u := raftpb.Update{ShardID: 7, ReplicaID: 1, State: state}
	for i, term := range terms {
		u.EntriesToSave = append(u.EntriesToSave, raftpb.Entry{Index: uint64(i + 1), Term: term, Cmd: []byte("junk")})
	}
	require.NoError(t, log.SaveRaftState([]raftpb.Update{u}, 0))
	return lifecycle.AnchoredLog{Log: log, Key: datadir.ReplicaKey{Shard: 7, Replica: 1}}
}

func TestRecordFollowsRaftsRestore(t *testing.T) {
	state := func(term, vote, commit uint64) raftpb.State {
		return raftpb.State{Term: term, Vote: vote, Commit: commit}
	}
	a := sampleAnchor() // entry 4 of term 5
	for name, c := range map[string]struct {
		before, after raftpb.State
		terms         []uint64
		last          uint64
	}{
		"an empty log":                   {state(0, 0, 0), state(5, 0, 4), nil, 4},
		"an older term loses its vote":   {state(2, 3, 1), state(5, 0, 4), []uint64{1, 2}, 4},
		"the same term keeps its vote":   {state(5, 3, 1), state(5, 3, 4), []uint64{1, 2}, 4},
		"a conflicting tail goes":        {state(9, 3, 1), state(9, 3, 4), []uint64{1, 2, 2, 2, 2, 2}, 4},
		"an acknowledged tail stays":     {state(6, 3, 1), state(6, 3, 4), []uint64{1, 5, 5, 5, 5, 6}, 6},
		"the commit index does not fall": {state(6, 3, 5), state(6, 3, 5), []uint64{1, 5, 5, 5, 5, 6}, 6},
	} {
		t.Run(name, func(t *testing.T) {
			dir, boot := t.TempDir(), raftpb.Bootstrap{Join: true, Type: raftpb.OnDiskStateMachine}
			l := logWith(t, dir, c.before, c.terms...)
			require.NoError(t, l.Log.SaveBootstrapInfo(7, 1, boot))
			for range 2 {
				require.NoError(t, l.SaveRecord(a))
				killed := takeImage(t, dir)
				dir = t.TempDir()
				killed.restore(t, dir)
				l = logWith(t, dir, raftpb.State{})
				saved, err := l.Log.ReadRaftState(7, 1, 0)
				require.NoError(t, err)
				require.Equal(t, c.after, saved.State)
				marks, _ := l.Log.Marks(7, 1)
				require.Equal(t, wal.Marks{Commit: c.after.Commit, Last: c.last, SnapshotIndex: 4}, marks)
				got, err := l.Log.GetBootstrapInfo(7, 1)
				require.NoError(t, err)
				require.Equal(t, boot, got)
			}
		})
	}
	require.ErrorContains(t, logWith(t, t.TempDir(), state(5, 0, 4), 1, 2, 2, 2).SaveRecord(a), "committed entry 4")
}

// The log has a conflicting tail at first, and then a record above the state's index.
func TestSalvageSkipsWhatAnAnchorCovers(t *testing.T) {
	l, a := logWith(t, t.TempDir(), raftpb.State{Term: 5, Commit: 1}, 1, 2, 2, 2, 2, 2), sampleAnchor()
	st, err := store.Open(t.TempDir(), store.Options{})
	require.NoError(t, err)
	defer st.Close()
	shard, err := st.Shard(7)
	require.NoError(t, err)
	setSwitchMark(t, shard, a.Encode())
	m, err := queue.Open(shard, queue.Options{})
	require.NoError(t, err)
	cmd, err := queue.EncodeCommand(nil, &queue.Retention{})
	require.NoError(t, err)
	_, err = m.Apply(3, cmd)
	require.NoError(t, err)

	s := &Salvage{log: l.Log, store: st}
	apply := func(index queue.Index, cmd []byte) error { _, err := m.Apply(index, cmd); return err }
	require.NoError(t, s.eachOfTail(SalvageShard{Shard: 7, Replica: 1, Applied: 3, Last: 6}, apply))
	require.NoError(t, l.SaveRecord(a))
	require.NoError(t, s.eachOfTail(SalvageShard{Shard: 7, Replica: 1, Applied: 3, Last: 4}, apply))
	require.EqualValues(t, 3, m.Meta().Applied)
}

func setSwitchMark(t *testing.T, shard *store.Shard, mark []byte) {
	stage, err := shard.Stage()
	require.NoError(t, err)
	stage.SetMark(mark)
	require.NoError(t, stage.Merge(nil))
}

func sampleAnchor() lifecycle.Anchor {
	return lifecycle.Anchor{Shard: 7, Applied: 3, Index: 4, Term: 5, Members: raftpb.Membership{
		ConfigChangeId: 2, Addresses: map[uint64]string{1: Target(10)}, Removed: map[uint64]bool{2: true},
		Witnesses: map[uint64]string{3: Target(11)}, NonVotings: map[uint64]string{4: Target(12)},
	}}
}
