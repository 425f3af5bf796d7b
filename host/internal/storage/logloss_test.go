package storage

import (
	"bytes"
	"os"
	"path/filepath"
	"testing"

	"github.com/lni/dragonboat/v4/raftpb"
	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/env"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/wal"
)

func TestShardNeedsReplica(t *testing.T) {
	full := func(id queue.ReplicaID, s catalog.ReplicaState) catalog.Replica {
		return catalog.Replica{ID: id, Birth: catalog.BirthInitial, State: s}
	}
	own, other, lost := full(1, catalog.ReplicaStarted), full(2, catalog.ReplicaStarted), full(2, catalog.ReplicaLost)
	witness := catalog.Replica{ID: 3, Birth: catalog.BirthWitness, State: catalog.ReplicaStarted, Member: true}
	filling := catalog.Replica{ID: 2, Birth: catalog.BirthNonVoting, State: catalog.ReplicaStarted}
	for name, c := range map[string]struct {
		replicas []catalog.Replica
		want     bool
	}{
		"alone":                 {[]catalog.Replica{own}, true},
		"two voters":            {[]catalog.Replica{own, other}, true},
		"the other is lost":     {[]catalog.Replica{own, lost, witness}, true},
		"the other has no vote": {[]catalog.Replica{own, filling, witness}, true},
		"two and a witness":     {[]catalog.Replica{own, other, witness}, false},
		"already lost":          {[]catalog.Replica{full(1, catalog.ReplicaLost), other}, false},
	} {
		require.Equal(t, c.want, needs(catalog.Placement{Replicas: c.replicas}, 1), name)
	}
}

// Opening a log does not read the entries of older segments. Damage there ends the host, and the next start finds it.
func TestDamageOfRunningLogIsFoundAtNextStart(t *testing.T) {
	s := newStorage(t, Options{})
	o := wal.Options{Dir: s.logDir(), SegmentBytes: 1 << 20, OnDamage: s.suspectLog}
	l, err := wal.Open(o)
	require.NoError(t, err)
	body := bytes.Repeat([]byte("body"), 25_000)
	for i := uint64(1); i <= 15; i++ {
		entries := []raftpb.Entry{{Index: i, Term: 1, Cmd: body}}
		require.NoError(t, l.SaveRaftState([]raftpb.Update{{ShardID: 2, ReplicaID: 1, EntriesToSave: entries}}, 1))
	}
	require.NoError(t, l.Close())
	first := filepath.Join(s.logDir(), "0000000000000001.seg")
	content, err := os.ReadFile(first)
	require.NoError(t, err)
	content[bytes.Index(content, body)]++
	require.NoError(t, os.WriteFile(first, content, 0o600))
	require.NoError(t, s.checkLog())

	l, err = wal.Open(o)
	require.NoError(t, err)
	_, _, err = l.IterateEntries(nil, 0, 2, 1, 1, 2, 1)
	require.ErrorIs(t, err, wal.ErrCorrupt)
	require.NoError(t, l.Close())
	select {
	case <-s.status.Refused():
	default:
		t.Fatal("the host is not told to stop")
	}
	require.Nil(t, code.Of(s.status.Refusal()), "a supervisor must try again")
	require.ErrorIs(t, s.checkLog(), wal.ErrCorrupt)
}

// newStorage returns a Storage on an empty directory, which is not open.
func newStorage(t *testing.T, o Options) *Storage {
	e := env.New(env.Options{HostID: 1, DataDir: t.TempDir(), Log: zap.NewNop()})
	t.Cleanup(e.Tasks.Stop)
	o.Status = fleetview.NewStatus(e.Log, e.Tasks)
	return New(e, o)
}
