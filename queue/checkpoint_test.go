package queue_test

import (
	"bytes"
	"fmt"
	"math/rand/v2"
	"testing"

	"github.com/cockroachdb/pebble/v2/vfs"
	sm "github.com/lni/dragonboat/v4/statemachine"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/queuetest"
	"github.com/tierq/tierq/queue/replica"
	"github.com/tierq/tierq/queue/store"
	"github.com/tierq/tierq/swarm"
	"github.com/tierq/tierq/test/testseed"
)

// TestCheckpointsOfEqualStatesAgree gives one log to three replicas, each with its own batches, flushes, restarts,
// power losses and installs. Every checkpoint that a replica applies must give a sound snapshot with the digest of
// that index, however late the snapshot is read.
func TestCheckpointsOfEqualStatesAgree(t *testing.T) {
	skipIfShort(t)
	t.Parallel()
	for _, seed := range testseed.Several(t, 0, 6) {
		t.Run(fmt.Sprint("seed", seed), func(t *testing.T) {
			random := rand.New(rand.NewPCG(seed, 14))
			log := writeCheckpointLog(t, random, seed)
			var all [3]*checkedReplica
			for i := range all {
				all[i] = &checkedReplica{t: t, log: log, fs: vfs.NewCrashableMem()}
				all[i].start()
			}
			for min(all[0].applied(), all[1].applied(), all[2].applied()) < len(log.Log) {
				all[random.IntN(3)].step(random, all[random.IntN(3)])
			}
			for _, r := range all {
				r.stop()
			}
			require.Greater(t, log.compared, len(log.digests))
		})
	}
}

// checkpointLog is a log, and the digest at each of its checkpoints from a machine that nothing disturbed.
type checkpointLog struct {
	*queuetest.Machine
	digests  map[queue.Index]swarm.Summary
	compared int
}

// writeCheckpointLog begins with a restore for odd seeds. The level rises at the start, in the middle or never.
func writeCheckpointLog(t *testing.T, random *rand.Rand, seed uint64) *checkpointLog {
	log := &checkpointLog{Machine: queuetest.New(t), digests: map[queue.Index]swarm.Summary{}}
	x := &randomizer{Rand: random, m: queuetest.New(t), now: t0, small: seed%4 != 0}
	recovery := func() {
		log.Do(&queue.Retention{Stamp: x.now, Recover: &queue.Recovery{Expected: log.Meta().RecoveryNumber}})
	}
	if seed%2 == 1 {
		for range 100 {
			x.m.Do(x.command())
		}
		for _, c := range imports(t, x.m, 1, 2000) {
			log.Do(c)
			require.NoError(t, checkKeys(log.Shard()), "during a restore")
		}
		recovery()
	}
	x.m = log.Machine
	for n := range 200 {
		switch n {
		case int(seed%3) * 100:
			log.Do(&queue.Retention{Stamp: x.now, FormatLevel: queue.LevelLife, Binding: true})
		case 160:
			recovery()
		}
		log.Do(x.command())
		for random.IntN(6) == 0 {
			r := log.Do(&queue.Retention{Stamp: x.now, CheckpointID: uint64(log.Meta().Applied)})
			log.digests[r.Index] = soundDigest(t, r.Index, log.Shard().Snapshot())
		}
	}
	return log
}

// soundDigest checks, digests and closes the snapshot of a checkpoint.
func soundDigest(t *testing.T, index queue.Index, s *store.Snapshot) swarm.Summary {
	defer s.Close()
	meta, id, err := queue.PositionOf(s)
	require.NoError(t, err)
	require.Equal(t, index, meta.Applied)
	require.EqualValues(t, index-1, id)
	require.NoError(t, s.Each(queue.VerifyPair), "at %s", index)
	require.NoError(t, queue.CheckSnapshot(s, nil), "at %s", index)
	sum, _, err := swarm.Digest(s.Each)
	require.NoError(t, err)
	return sum
}

// checkedReplica is a replica with a disk of its own, and the snapshots that it has not read yet.
type checkedReplica struct {
	*replica.Replica
	t     *testing.T
	log   *checkpointLog
	fs    *vfs.MemFS
	store *store.Store
	held  map[queue.Index]*store.Snapshot
}

func (r *checkedReplica) applied() int { return int(r.Machine().Meta().Applied) }

func (r *checkedReplica) step(random *rand.Rand, other *checkedReplica) {
	switch random.IntN(16) {
	case 0:
		r.stop()
		r.start()
	case 1: // a power loss: the entries since the last flush come again
		left := r.fs.CrashClone(vfs.CrashCloneCfg{})
		r.stop()
		r.fs = left
		r.start()
	case 2:
		moment, err := other.PrepareSnapshot()
		require.NoError(r.t, err)
		other.update(random) // the stream must not show these entries
		var stream bytes.Buffer
		require.NoError(r.t, other.SaveSnapshot(moment, &stream, nil))
		require.NoError(r.t, r.RecoverFromSnapshot(&stream, nil))
	case 3:
		require.NoError(r.t, r.Sync())
	case 4:
		r.compare()
	default:
		r.update(random)
	}
}

// update applies one batch, which may begin with entries that were applied before.
func (r *checkedReplica) update(random *rand.Rand) {
	at, want := r.applied(), len(r.held)
	var entries []sm.Entry
	for i, last := max(1, at+1-random.IntN(3)), min(len(r.log.Log), at+1+random.IntN(16)); i <= last; i++ {
		entries = append(entries, sm.Entry{Index: uint64(i), Cmd: bytes.Clone(r.log.Log[i-1])})
		if _, ok := r.log.digests[queue.Index(i)]; ok && i > at {
			want++
		}
	}
	_, err := r.Update(entries)
	require.NoError(r.t, err)
	require.Len(r.t, r.held, want, "a snapshot for each new checkpoint")
}

func (r *checkedReplica) compare() {
	for index, s := range r.held {
		require.Equal(r.t, r.log.digests[index], soundDigest(r.t, index, s), "at %s", index)
		r.log.compared++
	}
	clear(r.held)
}

func (r *checkedReplica) start() {
	var err error
	r.store, err = store.Open("queue", store.Options{FS: r.fs, MemTableBytes: 1 << 20})
	require.NoError(r.t, err)
	r.held = map[queue.Index]*store.Snapshot{}
	r.Replica = replica.New(1, 1, replica.Options{
		Store: r.store, Installer: &swarm.Installer{},
		OnCheckpoint: func(_, _, _ uint64, index queue.Index, s *store.Snapshot) { r.held[index] = s },
		OnStuck:      func(_, _ uint64, err error, _ string) { r.t.Fatal(err) },
	})
	_, err = r.Open(nil)
	require.NoError(r.t, err)
}

func (r *checkedReplica) stop() {
	r.compare()
	require.NoError(r.t, r.store.Close())
}
