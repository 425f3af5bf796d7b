package node

import (
	"bytes"
	"encoding/binary"
	"os"
	"path/filepath"
	"testing"

	"github.com/prometheus/client_golang/prometheus"
	dto "github.com/prometheus/client_model/go"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/internal/testtier"
	"github.com/tierq/tierq/node/internal/partition"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/queuetest"
	"github.com/tierq/tierq/queue/store"
)

func TestFetchedStateFollowsRandomHistories(t *testing.T) {
	testtier.Integration(t, "a second or more of CPU")
	ways := map[bool]int{}
	for seed := range byte(3) {
		l := newQueueLife(t, queuetest.New(t), seed).begin()
		member, lagging := queuetest.New(t), queuetest.New(t)
		for round := range 16 {
			l.replayOn(lagging)
			for range l.IntN(20) {
				l.step()
			}
			if round == 12 {
				require.NoError(t, partition.Refusal(l.Do(&queue.Retention{Stamp: l.now, Recover: &queue.Recovery{}})))
			}
			from := []*queuetest.Machine{l.Machine, lagging}
			if l.IntN(3) == 0 { // the other source is ahead of the lister
				from[0], from[1] = from[1], from[0]
			}
			f := stageFrom(t, member, l.IntN(5) == 0, from...)
			require.Equal(t, []string{"", ""}, f.leftOut(), "seed %d, round %d", seed, round)
			if l.IntN(4) > 0 { // otherwise the next fetch finds this stage
				f.place(t, member, from[0])
				ways[f.Whole]++
			}
		}
		c := l.Groups()[0].Counters
		require.NotZero(t, min(c.Acked, c.Expired, c.Purged, c.Retries, c.DeadTotal), "seed %d: %+v", seed, c)
	}
	require.Greater(t, min(ways[true], ways[false]), 10)
}

func TestFetchedStateFollowsARestore(t *testing.T) {
	saved := newQueueLife(t, queuetest.New(t), 1).begin()
	saved.publish(2000, 100, (*queueLife).mixed)
	l, member := newQueueLife(t, queuetest.New(t), 2), queuetest.New(t)
	l.restore(saved.Machine, func() { stageFrom(t, member, false, l.Machine, l.Machine).place(t, member, l.Machine) })
	require.EqualValues(t, 2000, member.Meta().Counters.Messages)
}

func TestFetchedStateMovesLittleAfterOnePercent(t *testing.T) {
	testtier.Integration(t, "a second or more of CPU")
	for name, trait := range map[string]func(*queueLife, *queue.Message){
		"keys": (*queueLife).keyed, "times to live": (*queueLife).expiring, "dedup ids": (*queueLife).unique,
		"delays": (*queueLife).delayed, "mixed": (*queueLife).mixed,
	} {
		t.Run(name, func(t *testing.T) {
			l := newQueueLife(t, queuetest.New(t), 1).begin()
			l.publish(9000, 1024, trait)
			member := l.replayOn(queuetest.New(t))
			l.pass(1100)
			l.publish(90, 1024, trait)
			f := stageFrom(t, member, false, l.Machine, l.Machine)
			size := f.place(t, member, l.Machine)
			t.Logf("%.2f %% moved", 100*float64(f.movedBytes.Load())/size)
			require.False(t, f.Whole)
			require.Less(t, float64(f.movedBytes.Load()), 0.03*size)
			require.InEpsilon(t, size, f.progress.ReusedBytes, 0.05)
		})
	}
}

func TestFetchedStateHealsADamagedBlock(t *testing.T) {
	l, dir := newQueueLife(t, queuetest.New(t), 1).begin(), t.TempDir()
	l.publish(6000, 1024) // The damaged block of 32 KiB is 0.5 % of this.
	st, err := store.Open(dir, store.Options{})
	require.NoError(t, err)
	defer st.Close()
	member := l.replayOn(queuetest.Open(t, st, 1))
	member.Shard().Sync()
	hit, _, err := l.Message(1500)
	require.NoError(t, err)
	tables, _ := filepath.Glob(filepath.Join(dir, "*.sst"))
	for _, path := range tables {
		content, _ := os.ReadFile(path)
		if at := bytes.Index(content, hit.Body[500:532]); at >= 0 {
			file, err := os.OpenFile(path, os.O_WRONLY, 0)
			require.NoError(t, err)
			_, err = file.WriteAt([]byte{content[at] ^ 1}, int64(at))
			require.NoError(t, err)
			require.NoError(t, file.Close())
		}
	}
	_, _, err = member.Message(1500)
	require.True(t, store.IsDamaged(err), "%v", err)

	f := stageFrom(t, member, true, l.Machine)
	require.Less(t, float64(f.movedBytes.Load()), 0.03*f.place(t, member, l.Machine))
}

func TestFetchedStateLeavesOutABadStore(t *testing.T) {
	l := newQueueLife(t, queuetest.New(t), 1).begin()
	l.publish(1000, 1024)
	lose := func(b *store.Batch, key, _ []byte) { b.Delete(key) }
	cut := func(b *store.Batch, key, value []byte) { b.Set(key, value[:100]) }
	for name, c := range map[string]struct {
		harm func(b *store.Batch, key, otherValue []byte)
		host int
		want []string
	}{
		"lister lost records": {lose, 0, []string{"missing", ""}},
		"lister cut records":  {cut, 0, []string{"damaged", ""}},
		"other lost records":  {lose, 1, []string{"", "damaged"}},
		"other cut records":   {cut, 1, []string{"", "corrupt"}},
		"other swapped":       {(*store.Batch).Set, 1, []string{"", "wrong"}},
	} {
		t.Run(name, func(t *testing.T) {
			bad, member := l.replayOn(queuetest.New(t)), queuetest.New(t)
			key := func(a uint64) []byte { return binary.BigEndian.AppendUint64([]byte{2}, a) }
			other, _, err := bad.Shard().Get(key(1))
			require.NoError(t, err)
			b := bad.Shard().NewBatch()
			for a := uint64(2); a <= 1000; a += 10 {
				c.harm(b, key(a), other)
			}
			require.NoError(t, bad.Shard().Commit(b))
			from := []*queuetest.Machine{l.Machine, l.Machine}
			from[c.host] = bad
			f := stageFrom(t, member, false, from...)
			f.place(t, member, l.Machine)
			require.Equal(t, c.want, f.leftOut())
		})
	}
}

func TestCatchUpConfigNamesABadKey(t *testing.T) {
	for text, want := range map[string]string{
		"bytes_per_second: 65535": "catch_up.bytes_per_second: 65535: use 65536",
		"bytes_per_second: fast":  `catch_up.bytes_per_second: "fast" is not a size`,
		"min_state_bytes: -1":     "catch_up.min_state_bytes: -1: use a number",
		"log_entries: 15":         "catch_up.log_entries: 15: use 16 to",
		"off":                     "catch_up: use a mapping",
	} {
		_, err := ParseConfig([]byte("catch_up:\n  " + text))
		require.ErrorContains(t, err, want)
	}
}

// fetchAside lets host 1 fetch the shard into another store, and checks the result.
func (f *faultFleet) fetchAside(t *testing.T, sources ...uint64) *stagedFetch {
	member := queuetest.New(t)
	stage, err := member.Shard().Stage()
	require.NoError(t, err)
	own := member.Shard().Snapshot()
	defer own.Close()
	got := new(stagedFetch)
	_, err = f.nodes[0].fetch.fetcher().Fetch(f.ctx, host.FetchOrder{
		Shard: f.shard, Own: own, Stage: stage, Sources: func() []uint64 { return sources },
		Room: func(uint64) error { return nil }, Progress: func(p peer.FetchProgress) { got.progress = p },
	})
	require.NoError(t, err)
	require.NoError(t, member.ReloadAfter(stage.Adopt))
	require.NoError(t, member.Check())
	require.EqualValues(t, len(rotMessages()), member.Meta().Counters.Messages)
	return got
}

func counterValue(t *testing.T, c prometheus.Counter) float64 {
	var m dto.Metric
	require.NoError(t, c.Write(&m))
	return m.Counter.GetValue()
}

// A witness host lacks the service, as an older version does.
func TestFetchedStateComesOverTLS(t *testing.T) { fleettest.Run(t, testFetchedStateComesOverTLS) }

func testFetchedStateComesOverTLS(t *testing.T) {
	f := openRotFleet(t, layoutOf{full: 2, tls: true})
	got := f.fetchAside(t, 3, 2)
	require.Equal(t, []string{"older_version", ""}, got.leftOut())
	for _, c := range []prometheus.Counter{f.nodes[1].fetch.sent, f.nodes[0].fetch.received.WithLabelValues("2")} {
		require.InEpsilon(t, got.progress.FetchedBytes, counterValue(t, c), 0.1)
	}
}

func TestFetchedStateNamesARottenSource(t *testing.T) {
	fleettest.Run(t, testFetchedStateNamesARottenSource)
}

func testFetchedStateNamesARottenSource(t *testing.T) {
	f := openRotFleet(t, layoutOf{full: 3})
	shard, key := f.stateOn(f.nodes[1]).Shard(), binary.BigEndian.AppendUint64([]byte{2}, 50)
	value, _, err := shard.Get(key)
	require.NoError(t, err)
	value[500] ^= 1
	b := shard.NewBatch()
	b.Set(key, value)
	require.NoError(t, shard.Commit(b))

	require.Equal(t, []string{"damaged", ""}, f.fetchAside(t, 2, 3).leftOut())
	require.Subset(t, f.awaitEvent(f.nodes[0], "source-left-out"), map[string]string{"peer": "2", "reason": "damaged"})
	require.EqualValues(t, 1, counterValue(t, f.nodes[0].fetch.faults.WithLabelValues("2", "damaged")))
	f.awaitHealed(f.nodes[1], f.replicaID(f.nodes[1]))
	f.requireMessages()
}
