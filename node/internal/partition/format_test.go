package partition

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"
	"go.uber.org/zap"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/queuetest"
)

// raftAt is a fakeRaft at a time.
type raftAt struct {
	fakeRaft
	now queue.Stamp
}

func (r raftAt) Stamp() queue.Stamp { return r.now }

func oldLevelPartition(t *testing.T, f *fakeFleet) (*Partition, *queuetest.Machine) {
	m := queuetest.New(t)
	return &Partition{reader: m, fleet: f, raft: raftAt{fakeRaft{m: m}, queue.Day}, log: zap.NewNop()}, m
}

func TestLevelWaitsForEveryHost(t *testing.T) {
	for f, want := range map[*fakeFleet]uint32{
		{older: 2}: 4, {unheard: 2}: 4, {older: 2, olderKnows: 6}: 6, {older: 2, olderKnows: 7}: 7,
		{older: 2, olderKnows: 8}: 8, {}: 9,
	} {
		p, m := oldLevelPartition(t, f)
		require.NoError(t, p.raiseLevel(t.Context()))
		require.NoError(t, p.raiseLevel(t.Context()))
		require.Equal(t, want, m.Meta().FormatLevel)
		require.Len(t, m.Log, int(min(want-4, 1)), "an idle shard writes nothing")
	}
}

func TestNewBackupNeedsNewHosts(t *testing.T) {
	chunk := &queue.Import{ID: 1, Pairs: queue.AppendPair(nil, []byte{0x14, 0, 0, 0, 0, 0, 0, 0, 1}, nil)}
	f := &fakeFleet{older: 2}
	p, m := oldLevelPartition(t, f)
	require.NoError(t, p.mayImport(t.Context(), &queue.Import{ID: 1}))
	require.ErrorContains(t, p.mayImport(t.Context(), chunk), "host 2 cannot apply")
	*f = fakeFleet{unheard: 2}
	require.True(t, code.Is(p.mayImport(t.Context(), chunk), code.Unavailable))
	require.Empty(t, m.Log)
	f.dead = map[uint64]bool{2: true}
	require.NoError(t, p.mayImport(t.Context(), chunk))
	require.EqualValues(t, 6, m.Meta().FormatLevel)
}

func TestProposerKeepsLivesAtTheOldLevel(t *testing.T) {
	p, m := oldLevelPartition(t, &fakeFleet{older: 2})
	o := queue.QueueOptions{TTLMs: 2000, Mode: queue.ModeLog, RetainMs: queue.Hour}
	o.EnsureDefaults()
	m.Do(&queue.Retention{Stamp: 1, Options: &o})
	pub := &queue.Publish{Messages: make([]queue.Message, 2)}
	ttls, err := p.atOldLevel(t.Context(), pub, []time.Duration{0, time.Minute})
	require.NoError(t, err)
	require.Equal(t, []time.Duration{2 * time.Second, time.Minute}, ttls)
	require.EqualValues(t, queue.Day, m.Meta().Clock)

	delayed := &queue.StoredMessage{Stamp: 1000, VisibleAt: 2000, ExpiresAt: 4000}
	require.NoError(t, mayReschedule(m.Meta(), delayed, 3000, nil))
	require.True(t, code.Is(mayReschedule(m.Meta(), delayed, 4000, nil), code.DelayTooLong))
}

// TestExpiryWaitsForLeaseRecords: an idle housekeeper wakes when a life has ended and a lease would be on record.
func TestExpiryWaitsForLeaseRecords(t *testing.T) {
	p, _ := oldLevelPartition(t, newFakeFleet())
	now := time.Now()
	k := &housekeeper{Partition: p, nextRest: now.Add(choreRest), again: queue.Day - 1499,
		known: []queue.GroupInfo{{Config: queue.GroupConfig{RecordAfterMs: 1000}}}}
	require.False(t, k.due(now))
	k.again--
	require.True(t, k.due(now))
}
