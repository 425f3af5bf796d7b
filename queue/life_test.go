package queue_test

import (
	"math/rand/v2"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
	"github.com/tierq/tierq/queue/queuetest"
	"github.com/tierq/tierq/test/testseed"
)

func raise(t *testing.T, m *queuetest.Machine) {
	require.Equal(t, code.OK, m.Do(&queue.Retention{Stamp: t0, FormatLevel: queue.LevelLife, Binding: true}).Code)
}

// shardAt opens a shard of a format level.
func shardAt(t *testing.T, level uint32, o queue.QueueOptions) *queuetest.Machine {
	m := queuetest.New(t)
	o.EnsureDefaults()
	if o.Level() != 0 {
		m.Do(&queue.Retention{Stamp: t0, FormatLevel: level})
	}
	require.Equal(t, code.OK, m.Do(&queue.Retention{Stamp: t0, Options: &o, FormatLevel: level}).Code)
	return m
}

func put(m *queuetest.Machine, at queue.Stamp, list ...queue.Message) queue.MessageResult {
	return m.Do(&queue.Enqueue{Stamp: at, Publishes: []queue.Publish{{Messages: list}}}).Publishes[0].Messages[0]
}

// decide applies one Expire entry about address 1.
func decide(t *testing.T, m *queuetest.Machine, at queue.Stamp, g queue.GroupID, kind queue.ExpireKind) {
	state, _, _, err := m.RetryOf(g, 1)
	require.NoError(t, err)
	entries := []queue.ExpireEntry{{Kind: kind, Address: 1, Change: state.Change}}
	require.True(t, m.Do(&queue.Expire{Stamp: at, Group: g, Epoch: 1, Entries: entries}).Expires[0].Applied)
}

func waiting(t *testing.T, m *queuetest.Machine, g queue.GroupID) (list []queue.Address) {
	all, _, err := m.Deliverables(g, 0, 1<<20, true)
	require.NoError(t, err)
	for _, d := range all {
		list = append(list, d.Address)
	}
	return list
}

// TestChoresKeepADelayedMessage: at both levels the message waits for the first group, and ages from its due time.
func TestChoresKeepADelayedMessage(t *testing.T) {
	for _, level := range []uint32{4, 5} {
		for _, o := range []queue.QueueOptions{{TTLMs: 1000}, {Mode: queue.ModeLog, RetainMs: 1000}} {
			m := shardAt(t, level, o)
			put(m, t0, queue.Message{VisibleAt: t0 + 5000})
			settle(t, m, t0+2000)
			g := create(t, m, "g", queue.Start{})
			settle(t, m, t0+5999)
			require.Equal(t, []queue.Address{1}, waiting(t, m, g), "level %d, %+v", level, o)
			settle(t, m, t0+6001)
			require.Zero(t, m.Meta().Counters.Messages)
			m.RequireSame()
		}
	}
}

// TestFirstGroupAdoptsWhatItMissed: an older leader has moved the line past a delayed message, and the first group
// comes before the upgrade is over.
func TestFirstGroupAdoptsWhatItMissed(t *testing.T) {
	m := queuetest.New(t)
	put(m, t0, append([]queue.Message{{VisibleAt: t0 + 5000}}, make([]queue.Message, 199)...)...)
	m.Do(&queue.Retention{Stamp: t0, ReclaimLine: 1})
	g, late := create(t, m, "g", queue.Start{}), create(t, m, "late", queue.Start{Kind: queue.StartLatest})
	acked := []queue.AddressRange{{First: 2, Last: 99}, {First: 101, Last: 200}}
	m.Do(&queue.Ack{Stamp: t0, Group: g, Epoch: 1, Ranges: acked})
	settle(t, m, t0)
	require.Equal(t, []queue.Address{100}, waiting(t, m, g))
	raise(t, m)
	settle(t, m, t0)
	require.Equal(t, []queue.Address{1, 100}, waiting(t, m, g))
	require.Empty(t, waiting(t, m, late))
	m.RequireSame()
}

// TestScatteredParkedMessages: a late group gets exactly the parked messages of a level 4 state, raised or restored,
// however far the mapping has come, and the group does not hold the line.
func TestScatteredParkedMessages(t *testing.T) {
	skipIfShort(t)
	queue.LowerMaxMapped(t, 500)
	queue.LowerMaxNear(t, 2)
	random := rand.New(rand.NewPCG(testseed.Or(t, 1), 0))
	old := queuetest.New(t)
	first := create(t, old, "first", queue.Start{})
	list := make([]queue.Message, 9000)
	var parked, plain []queue.Address
	for i := range list {
		if random.IntN(3) == 0 {
			list[i].VisibleAt, parked = t0+5000, append(parked, queue.Address(i+1))
		} else {
			plain = append(plain, queue.Address(i+1))
		}
	}
	ack := func(m *queuetest.Machine, id queue.GroupID, list []queue.Address) {
		g, _ := m.Group(id)
		for part := range slices.Chunk(list, 1000) {
			c := &queue.Ack{Stamp: t0, Group: id, Epoch: g.Epoch}
			for _, a := range part {
				c.Ranges = append(c.Ranges, queue.AddressRange{First: a, Last: a})
			}
			m.Do(c)
		}
	}
	put(old, t0, list...)
	random.Shuffle(len(parked), func(i, j int) { parked[i], parked[j] = parked[j], parked[i] })
	ack(old, first, slices.Concat(plain, parked[:500]))
	settle(t, old, t0)
	require.EqualValues(t, 9000, old.Meta().Line)

	restored := shardAt(t, 5, queue.QueueOptions{})
	for _, c := range append(imports(t, old, 1, 64<<10), &queue.Retention{Stamp: t0, Recover: &queue.Recovery{}}) {
		require.Equal(t, code.OK, restored.Do(c).Code)
	}
	for _, m := range []*queuetest.Machine{old, restored} {
		raise(t, m)
		ack(m, first, parked[500:1000])
		late := create(t, m, "late", queue.Start{})
		require.Equal(t, slices.Sorted(slices.Values(parked[1000:])), waiting(t, m, late))
		a := put(m, t0, queue.Message{}).Address
		ack(m, first, []queue.Address{a})
		ack(m, late, []queue.Address{a})
		settle(t, m, t0)
		require.Equal(t, a, m.Meta().Line)
		m.RequireSame()
	}
}

func TestRedriveBeginsALifeForOneGroup(t *testing.T) {
	m := shardAt(t, 5, queue.QueueOptions{TTLMs: 1000})
	g, other := create(t, m, "g", queue.Start{}), create(t, m, "other", queue.Start{})
	put(m, t0, queue.Message{})
	decide(t, m, t0, g, queue.ExpireDead)
	decide(t, m, t0+5000, g, queue.ExpireRedrive)
	settle(t, m, t0+5999)
	require.Len(t, waiting(t, m, g), 1)
	require.Empty(t, waiting(t, m, other))
	m.Do(&queue.Retention{Stamp: t0 + 6000, Reclaim: []queue.Address{1}})
	require.True(t, m.LastApplied().Expired, "the home is told")
	require.Zero(t, m.Meta().Counters.Messages)
	m.RequireSame()
}

func TestDropByAgeSparesALaterRedrive(t *testing.T) {
	m := shardAt(t, 5, queue.QueueOptions{Mode: queue.ModeLog, RetainMs: 1000})
	g := create(t, m, "g", queue.Start{})
	put(m, t0, queue.Message{})
	decide(t, m, t0, g, queue.ExpireDead)
	c, err := m.Chores(t0+5000, 0)
	require.NoError(t, err)
	require.EqualValues(t, 1, c.DropTo)
	decide(t, m, t0+5000, g, queue.ExpireRedrive)
	m.Do(c.Retention(t0 + 5000))
	settle(t, m, t0+6000)
	require.Len(t, waiting(t, m, g), 1)
	settle(t, m, t0+6001)
	require.Zero(t, m.Meta().Counters.Messages)
}

func TestDedupIDIsFreeIfNobodyGotTheMessage(t *testing.T) {
	for name, end := range map[string]*queue.Retention{
		"purged":    {Stamp: t0, PurgeTo: 1},
		"dropped":   {Stamp: t0, DropTo: 1},
		"cancelled": {Stamp: t0, Delayed: []queue.DelayedChange{{Address: 1, Expected: t0 + 10}}},
		"expired":   {Stamp: t0 + 20},
		"reclaimed": {Stamp: t0 + 20, Reclaim: []queue.Address{1}},
	} {
		for _, got := range []bool{false, true} {
			m := shardAt(t, 5, queue.QueueOptions{})
			g := create(t, m, "g", queue.Start{})
			put(m, t0, queue.Message{DedupID: []byte("id"), VisibleAt: t0 + 10, ExpiresAt: t0 + 20})
			if got {
				decide(t, m, t0, g, queue.ExpireUpdate)
			}
			m.Do(end)
			require.Equal(t, got, put(m, end.Stamp, queue.Message{DedupID: []byte("id")}).Duplicate, name)
			m.Do(&queue.Retention{Stamp: t0 + queue.Hour})
			m.RequireSame()
		}
	}
}

func TestUnknownBindingLevelStopsTheReplica(t *testing.T) {
	cmd, err := queue.EncodeCommand(nil, &queue.Retention{FormatLevel: queue.MaxFormatLevel() + 1, Binding: true})
	require.NoError(t, err)
	_, err = queuetest.New(t).Apply(1, cmd)
	require.ErrorAs(t, err, new(*queue.PoisonError))
	require.ErrorContains(t, err, "upgrade this host")
}

// TestLevelRisesDuringAnImport: a restore that an older host has held up goes on after the upgrade.
func TestLevelRisesDuringAnImport(t *testing.T) {
	m := shardAt(t, 5, queue.QueueOptions{})
	put(m, t0, queue.Message{DedupID: []byte("id")})
	to, newer := queuetest.New(t), 0
	for _, c := range imports(t, m, 1, 1) {
		if c.Import.Level() == queue.LevelLife {
			newer++
			raise(t, to)
		}
		require.Equal(t, code.OK, to.Do(c).Code)
	}
	require.Equal(t, 2, newer, "the unseen key and the meta record")
	to.RequireSame()
}
