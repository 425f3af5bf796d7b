package host

import (
	"io"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lni/dragonboat/v4/raftpb"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/faultnet"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/queue"
)

func TestSleep(t *testing.T) {
	run := func(name string, test func(*testing.T)) { fleettest.Case(t, name, test) }
	run("returning follower", followerReturnsToSleepingShards)
	run("leader of three", func(t *testing.T) { sleepingShardReplacesItsLeader(t, 3) })
	run("leader and witness", func(t *testing.T) { sleepingShardReplacesItsLeader(t, 2) })
	run("use", useWakesASleepingShard)
	run("lost follower", sleepingLeaderLosesItsFollower)
	run("hung disk", sleepingLeaderOnAHungDisk)
	run("single server", singleServerSleepsAndGrows)
	run("host without sleep", func(t *testing.T) { shardStaysAwakeForOneHost(t, func(c *Config) { c.NoSleep = true }) })
	run("another tick", func(t *testing.T) {
		shardStaysAwakeForOneHost(t, func(c *Config) {
			c.EnsureDefaults()
			c.RTT -= c.RTT / 5
		})
	})
}

// sleepyFleet starts a fleet, whose shards sleep after ten seconds. more may be nil.
func sleepyFleet(t *testing.T, full, witnesses int, more func(*Config)) *testFleet {
	f := newTestFleet(t, full, witnesses)
	f.tune = more
	f.startAll()
	f.settled(catalog.ShardID)
	return f
}

// shards creates a queue for each name, with the layout of the fleet's first three hosts.
func (f *testFleet) shards(names ...string) (out []uint64) {
	var full, witnesses uint32
	for _, spec := range f.specs[:min(3, len(f.specs))] {
		if spec.Role == catalog.HostFull {
			full++
		} else {
			witnesses++
		}
	}
	for _, name := range names {
		shard := f.create(1, name, full, witnesses).Shards[0]
		f.settled(shard)
		out = append(out, shard)
	}
	return out
}

// sleeps waits until shards sleep on all hosts that run.
func (f *testFleet) sleeps(shards ...uint64) {
	f.t.Helper()
	eventually(f.t, "the shards sleep", func() bool {
		for _, h := range f.hosts {
			for _, shard := range shards {
				if _, runs := h.SelfReplica(shard); runs && !h.Asleep(shard) {
					return false
				}
			}
		}
		return true
	})
}

// follower returns a host with a full replica that does not lead.
func (f *testFleet) follower(shard uint64) *RaftHost {
	leader := f.leader(shard)
	return slices.DeleteFunc(f.full(shard), func(h *RaftHost) bool { return h == leader })[0]
}

// elects waits, without using the shard, until a host but one leads it in a later term.
func (f *testFleet) elects(shard, after, but uint64) {
	f.t.Helper()
	eventually(f.t, "another leader is elected", func() bool {
		return slices.ContainsFunc(f.full(shard), func(h *RaftHost) bool {
			_, at, term, ok := h.Leader(shard)
			return ok && at == h.HostID() && at != but && term > after
		})
	})
}

func termAt(h *RaftHost, shard uint64) uint64 {
	_, term := h.engine.OwnLeader(shard)
	return term
}

// isolate sets a rule between a host and all others.
func (f *testFleet) isolate(net *faultnet.Net, id uint64, r faultnet.Rule) {
	for _, spec := range f.specs {
		net.Both(id, spec.ID, r)
	}
}

func useWakesASleepingShard(t *testing.T) {
	var sent atomic.Int64
	f := sleepyFleet(t, 3, 0, func(c *Config) {
		c.Faults = tap{message: func(_, _ uint64, _ *raftpb.Message) { sent.Add(1) }}
	})
	s := f.shards("leader", "follower", "read", "handed", "stopped", "vote", "drained", "moved")
	f.sleeps(s...)
	eventually(t, "sleeping shards send nothing while a host reports three times", func() bool {
		before := sent.Load()
		task.Pause(t.Context(), 3*f.hosts[1].cfg.ReportInterval)
		return sent.Load() == before && f.hosts[1].Sleeping() == len(s)
	})
	require.False(t, f.hosts[1].Asleep(catalog.ShardID))

	f.enqueue(f.leader(s[0]), s[0])
	f.enqueue(f.follower(s[1]), s[1])
	eventually(t, "a read", func() bool { return f.follower(s[2]).ReadIndex(t.Context(), s[2]) == nil })

	next := f.follower(s[3])
	to, _ := next.SelfReplica(s[3])
	eventually(t, "a hand-over", func() bool {
		return f.leader(s[3]) == next || f.leader(s[3]).HandOver(t.Context(), s[3], to) == nil
	})

	old := f.leader(s[4])
	term := termAt(old, s[4])
	old.failures.Poison(s[4], io.ErrUnexpectedEOF)
	f.elects(s[4], term, old.HostID())

	// A replica that has restarted asks for votes, and the sleeping leader keeps the lead.
	eventually(t, "a pre-vote is dropped", func() bool {
		f.sleeps(s[5])
		leader := f.leader(s[5])
		self, _ := leader.SelfReplica(s[5])
		from, _ := f.follower(s[5]).SelfReplica(s[5])
		dropped := true
		leader.quiescer.Messages(func(raftpb.MessageBatch) { dropped = false })(raftpb.MessageBatch{
			Requests: []raftpb.Message{{
				Type: raftpb.RequestPreVote, ShardID: s[5], To: uint64(self), From: uint64(from),
				Term: termAt(leader, s[5]) + 1,
			}},
		})
		return dropped
	})

	old = f.leader(s[6])
	term = termAt(old, s[6])
	eventually(t, "a drain, as before a stop", func() bool { return old.Drain(t.Context()) == 0 })
	f.elects(s[6], term, old.HostID())

	f.join(4, catalog.HostFull)
	f.sleeps(s[7])
	f.change(&catalog.StartMove{Shard: s[7], From: queue.ReplicaID(f.replicaOn(s[7], 1)), ToHost: 4})
	f.becomes(s[7], 2, 3, 4)
}

// sleepingShardReplacesItsLeader: nobody uses the shard, so only the host can notice the loss.
func sleepingShardReplacesItsLeader(t *testing.T, full int) {
	allRaft := func(raftpb.MessageType) bool { return true }
	net := faultnet.New(1)
	f := sleepyFleet(t, full, 3-full, func(c *Config) { c.Faults = net })
	shard := f.shards("q")[0]
	asleep := func() (leader, term uint64) {
		f.sleeps(shard)
		h := f.leader(shard)
		return h.HostID(), termAt(h, shard)
	}
	for _, cut := range []faultnet.Rule{{Cut: true}, {Cut: true, Only: allRaft}} { // frozen; only Raft is cut
		id, term := asleep()
		f.isolate(net, id, cut)
		f.elects(shard, term, id)
		eventually(t, "the old leader steps down", func() bool {
			leader, _ := f.hosts[id].engine.OwnLeader(shard)
			return leader == 0
		})
		net.Heal()
	}

	id, term := asleep()
	f.restart(id)
	f.elects(shard, term, 0)

	id, term = asleep()
	f.stop(id)
	f.elects(shard, term, id)
	f.enqueue(f.leader(shard), shard)
}

// sleepingLeaderOnAHungDisk: the leader's host still reports, and its Raft port works.
func sleepingLeaderOnAHungDisk(t *testing.T) {
	wait, open := barrier(t)
	defer open()
	var hung atomic.Uint64
	f := sleepyFleet(t, 3, 0, func(c *Config) {
		id := c.HostID
		c.OnLastEntry = func(uint64, queue.ReplicaID, queue.Index, uint64) {
			if hung.Load() == id {
				wait()
			}
		}
	})
	s := f.shards("asleep", "written")
	f.sleeps(s[0])
	leader := f.leader(s[0])
	term := termAt(leader, s[0])
	hung.Store(leader.HostID())
	f.enqueue(f.hosts[leader.HostID()%3+1], s[1])
	f.elects(s[0], term, leader.HostID())
}

// sleepingLeaderLosesItsFollower: the follower is no copy, and a lost entry is sent again.
func sleepingLeaderLosesItsFollower(t *testing.T) {
	net := faultnet.New(1)
	f := sleepyFleet(t, 2, 1, func(c *Config) { c.Faults = net })
	shard := f.shards("q")[0]
	f.sleeps(shard)

	// Nothing waits for the follower, and yet it counts as a copy only while its host is heard.
	leader := f.leader(shard)
	eventually(t, "two copies", func() bool { return leader.InSync(shard) == 2 })
	leader.tracker.SetSilentHosts(map[uint64]bool{3 - leader.HostID(): true})
	require.Equal(t, 1, leader.InSync(shard))
	leader.tracker.SetSilentHosts(nil)
	f.isolate(net, 3-leader.HostID(), faultnet.Rule{Cut: true})
	eventually(t, "one copy", func() bool { return leader.InSync(shard) == 1 })
	net.Heal()
	eventually(t, "two copies again", func() bool { return f.leader(shard).InSync(shard) == 2 })

	f.sleeps(shard)
	leader = f.leader(shard)
	f.isolate(net, leader.HostID(), faultnet.Rule{Cut: true, Only: faultnet.Entries})
	cmd, err := queue.EncodeCommand(nil, &queue.Retention{Stamp: 1})
	require.NoError(t, err)
	lost := net.Lost()
	eventually(t, "a proposal is taken", func() bool {
		_, err := f.leader(shard).ProposeAsync(shard, cmd, patience)
		return err == nil
	})
	eventually(t, "it is sent again and again", func() bool { return net.Lost() > lost+10 })
	net.Heal()
	eventually(t, "the whole log is committed", func() bool {
		marks, _ := f.leader(shard).LogMarks(shard)
		return marks.Commit == marks.Last
	})
}

// slowStates holds every install up.
type slowStates struct {
	wholeStates
	wait func()
}

func (s slowStates) Load(r io.Reader, shard uint64, set func(k, v []byte) error, done <-chan struct{}) (uint64, error) {
	s.wait()
	return s.wholeStates.Load(r, shard, set, done)
}

// followerReturnsToSleepingShards: one shard sends its log, and the other a state whose install outlasts the idle
// time. A replica that fell asleep then would block the step worker of all shards.
func followerReturnsToSleepingShards(t *testing.T) {
	wait, open := barrier(t)
	var installing atomic.Bool
	f := sleepyFleet(t, 3, 0, func(c *Config) {
		c.SnapshotEntries = 40
		c.Installer = slowStates{wait: func() { installing.Store(true); wait() }}
	})
	s := f.shards("log", "state")
	byLog := &lagging{testFleet: f, shard: s[0], writer: f.hosts[1], follower: 3}
	byState := &lagging{testFleet: f, shard: s[1], writer: f.hosts[1], follower: 3}
	f.stop(3)
	byLog.publish(1, 1)
	byState.publish(100, 1)
	byState.outrunLog()
	f.sleeps(s...)

	f.start(3)
	byLog.awaitCaughtUp()
	eventually(t, "the install begins", installing.Load)
	for range 2 { // The second time, the install has lasted longer than the idle time.
		f.enqueue(f.hosts[3], s[0])
		f.sleeps(s[0])
	}
	f.enqueue(f.hosts[3], s[0])
	require.False(t, f.hosts[3].Asleep(s[1]))
	open()
	byState.awaitCaughtUp()
	f.sleeps(s[1])
}

func singleServerSleepsAndGrows(t *testing.T) {
	f := sleepyFleet(t, 1, 0, func(c *Config) { c.Single = c.HostID == 1 })
	s := f.shards("used", "grown")
	f.sleeps(s...)
	f.enqueue(f.hosts[1], s[0])
	f.joinSingle(catalog.HostFull)
	f.change(&catalog.Replicate{Replicas: 3})
	for _, shard := range s {
		f.becomes(shard, 1, 2, 3)
	}
}

// shardStaysAwakeForOneHost: a host that does not sleep, or sleeps after another time, would campaign against a
// sleeping leader.
func shardStaysAwakeForOneHost(t *testing.T, differ func(*Config)) {
	var beats, quiesces atomic.Int64
	f := sleepyFleet(t, 3, 0, func(c *Config) {
		c.Faults = tap{message: func(_, _ uint64, m *raftpb.Message) {
			switch m.Type {
			case raftpb.Heartbeat:
				beats.Add(1)
			case raftpb.Quiesce:
				quiesces.Add(1)
			}
		}}
		if c.HostID == 3 {
			differ(c)
		}
	})
	f.shards("q")
	const followers, idleTicks = 2, 20 * 5 // A replica sleeps after 20 election timeouts of 5 ticks.
	enough := beats.Load() + followers*idleTicks*3/2
	eventually(t, "heartbeats outlast the idle time", func() bool { return beats.Load() > enough })
	require.Zero(t, quiesces.Load())
}

func TestTicksKeepTheirMeaning(t *testing.T) {
	const ms = time.Millisecond
	for _, c := range []struct {
		given               Config
		election, heartbeat time.Duration
	}{
		{Config{}, 500 * ms, 100 * ms},
		{Config{ManyShards: true}, 2000 * ms, 400 * ms},
		{Config{RTT: 30 * ms}, 300 * ms, 60 * ms},
		{Config{ElectionTicks: 40}, 2000 * ms, 100 * ms},
		{Config{HeartbeatTicks: 1}, 500 * ms, 50 * ms},
	} {
		got := c.given
		got.EnsureDefaults()
		require.Equal(t, c.election, time.Duration(got.ElectionTicks)*got.RTT)
		require.Equal(t, c.heartbeat, time.Duration(got.HeartbeatTicks)*got.RTT)
	}
}
