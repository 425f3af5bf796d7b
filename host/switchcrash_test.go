package host

import (
	"path/filepath"
	"slices"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/lifecycle"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/store"
)

// switchCrashes holds the disks of a fleet whose host 2 has made six switches in step: of an old voter, a new member
// and a heal, each by a merge and by an adoption.
type switchCrashes struct {
	switchFleet
	orders []lifecycle.Swap
	others map[uint64]diskImage
	at     map[lifecycle.SwapStep]diskImage // of host 2
}

func recordSwitches(t *testing.T) *switchCrashes {
	f := startSwitchFleet(t, 2, 1)
	c := &switchCrashes{switchFleet: f, others: map[uint64]diskImage{}, at: map[lifecycle.SwapStep]diskImage{}}
	shards := f.newShards(6, 2, 1)
	voters, members, heals := shards[:2], shards[2:4], shards[4:]
	f.stop(2)
	for _, shard := range voters {
		f.cut(shard, 1)
	}
	f.start(2)
	for _, shard := range members {
		f.awaitRuns(shard, 2)
		f.cut(shard, 1)
		f.renew(shard)
	}
	for i, shard := range shards {
		listed, s := f.list(shard)
		f.enqueue(f.hosts[1], shard) // to be replayed
		if s.Whole = i%2 == 0; slices.Contains(heals, shard) {
			f.awaitEqual(shard, 2)
			f.spoil(shard)
		}
		c.orders = append(c.orders, f.stage(listed, s))
	}
	for _, id := range []uint64{1, 3} {
		f.stop(id)
		c.others[id] = takeImage(t, f.config(id).DataDir)
	}
	c.switchInStep()
	f.stop(2)
	return c
}

func (c *switchCrashes) switchInStep() {
	steps := []lifecycle.SwapStep{lifecycle.SwapStopped, lifecycle.SwapHasTerm, lifecycle.SwapCommitted, lifecycle.SwapSynced, lifecycle.SwapRecorded}
	wait, open := map[lifecycle.SwapStep]func(){}, map[lifecycle.SwapStep]func(){}
	for _, step := range steps {
		wait[step], open[step] = barrier(c.t)
	}
	arrived := make(chan error, len(c.orders)*(len(steps)+1))
	awaitAll := func() {
		for range c.orders {
			require.NoError(c.t, <-arrived)
		}
	}
	for _, s := range c.orders {
		s.After = func(step lifecycle.SwapStep) {
			arrived <- nil
			wait[step]()
		}
		go func() { arrived <- c.try(s) }()
	}
	for _, step := range steps {
		awaitAll()
		c.at[step] = takeImage(c.t, c.config(2).DataDir)
		c.at[step][datadir.CatalogFile] = catalog.EncodeView(c.hosts[2].Catalog()) // the host writes its copy late
		open[step]()
	}
	awaitAll()
}

// from runs a subtest on the stopped fleet, with the given disk at host 2.
func (c *switchCrashes) from(name string, image diskImage, test func(*testing.T)) {
	parent := c.t
	defer func() { c.t = parent }()
	parent.Run(name, func(t *testing.T) {
		c.t = t
		defer c.stopAll()
		image.restore(t, c.config(2).DataDir)
		for id, image := range c.others {
			image.restore(t, c.config(id).DataDir)
		}
		test(t)
	})
}

// resume starts host 2 alone. Unless the states were placed, it repeats the switches from the stages on its disk.
func (c *switchCrashes) resume(placed bool) {
	c.start(2)
	for _, s := range c.orders {
		c.awaitRuns(s.Key.Shard, 2)
		require.Equal(c.t, !placed, slices.Contains(c.hosts[2].storage.Store.Staged(), s.Key.Shard))
		if !placed {
			var err error
			s.Stage, err = c.stored(s.Key.Shard).Stage()
			require.NoError(c.t, err)
			require.NoError(c.t, c.try(s))
		}
		marks, _ := c.hosts[2].LogMarks(s.Key.Shard)
		require.GreaterOrEqual(c.t, marks.Snapshot, s.Index)
		_, marked, err := c.stored(s.Key.Shard).Mark()
		require.NoError(c.t, err)
		require.False(c.t, marked)
	}
}

func (c *switchCrashes) endEqualAndLead() {
	c.start(1, 3)
	for _, s := range c.orders {
		c.awaitEqual(s.Key.Shard, 2)
		c.lead(s.Key.Shard)
		c.awaitEqual(s.Key.Shard, 2)
		require.Equal(c.t, s.Key.Replica, c.replicaOn(s.Key.Shard, 2), "the replica was not rebuilt")
	}
}

// salvage checks that an offline recovery from host 2 reaches at least the fetched states.
func (c *switchCrashes) salvage() {
	s, err := OpenSalvage(c.config(2).DataDir)
	require.NoError(c.t, err)
	defer s.Close()
	shards, err := s.Shards("")
	require.NoError(c.t, err)
	for i, order := range c.orders {
		require.GreaterOrEqual(c.t, shards[i].Last, order.Index)
		require.NoError(c.t, s.Stream(shards[i], filepath.Join(c.t.TempDir(), "work"), func(z *queue.Frozen) error {
			require.GreaterOrEqual(c.t, uint64(z.Meta.Applied), order.Index)
			return nil
		}))
	}
}

func TestSwitchSurvivesCrashes(t *testing.T) { fleettest.Run(t, testSwitchSurvivesCrashes) }

func testSwitchSurvivesCrashes(t *testing.T) {
	c := recordSwitches(t)
	committed, synced, recorded := c.at[lifecycle.SwapCommitted], c.at[lifecycle.SwapSynced], c.at[lifecycle.SwapRecorded]
	for _, crash := range []struct {
		name   string
		image  diskImage
		placed bool
	}{
		{"kill after the stop", c.at[lifecycle.SwapStopped], false},
		{"kill after the term", c.at[lifecycle.SwapHasTerm], false},
		{"kill after the state", committed, false},
		{"power loss in the flush", committed.tornFlush(synced), false},
		{"kill after the sync", synced, true},
		{"power loss in the records", synced.tornLog(recorded, 60), true},
		{"kill after the record", recorded, true},
	} {
		c.from(crash.name, crash.image, func(*testing.T) {
			c.resume(crash.placed)
			c.endEqualAndLead()
		})
	}
	c.from("salvage before the record", synced, func(*testing.T) { c.salvage() })
	c.from("salvage after the record", recorded, func(*testing.T) { c.salvage() })

	// A binary that knows no marks starts in the same way.
	c.from("unreadable marks", synced, func(t *testing.T) {
		st, err := store.Open(filepath.Join(c.config(2).DataDir, datadir.StoreDir), store.Options{})
		require.NoError(t, err)
		for _, s := range c.orders {
			shard, err := st.Shard(s.Key.Shard)
			require.NoError(t, err)
			setSwitchMark(t, shard, s.Anchor[1:])
		}
		require.NoError(t, st.Close())
		c.streams.Store(true)
		c.start(2)
		c.endEqualAndLead()
	})

	// Three images cover every step: stages alone, marks without records, and marks with records.
	for _, step := range []lifecycle.SwapStep{lifecycle.SwapCommitted, lifecycle.SwapSynced, lifecycle.SwapRecorded} {
		for _, part := range []string{datadir.LogDir, datadir.StoreDir} {
			c.from(part+" gone after the "+string(step), c.at[step].without(part), func(*testing.T) { c.staysLost() })
		}
	}
}

// staysLost checks that neither a mark nor a stage brings back a replica that has lost its log or its store.
func (c *switchCrashes) staysLost() {
	c.start(1, 2) // A host gives its log up only while another copy answers. Without the witness nothing is rebuilt.
	h := c.hosts[2]
	for _, s := range c.orders {
		eventually(c.t, "the replica is lost", func() bool { return h.storage.Journal.Get(s.Key).Lost })
		before, _ := h.engine.RaftLog().Marks(s.Key.Shard, s.Key.Replica)
		var err error
		s.Stage, err = c.stored(s.Key.Shard).Stage()
		require.NoError(c.t, err)
		s.Whole, s.Base = false, s.Index // lets an empty stage pass too
		require.ErrorIs(c.t, c.try(s), lifecycle.ErrLost)
		after, _ := h.engine.RaftLog().Marks(s.Key.Shard, s.Key.Replica)
		require.Equal(c.t, before, after)
		_, runs := h.SelfReplica(s.Key.Shard)
		require.False(c.t, runs)
	}
}
