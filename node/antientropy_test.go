package node

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
	"net/http"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/internal/testtier"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/swarm"
)

// openPairFleet opens a fleet under load whose first messages a test may alter. Group "late" has not read those yet.
func openPairFleet(t *testing.T, l layoutOf) *faultFleet {
	f := openComparedFleet(t, l)
	f.group("g", f.awaitLeader(nil))
	home := f.follower()
	f.eventually("group late", func() bool {
		_, err := home.CreateGroup(f.ctx, api.CreateGroup{Queue: "q", Name: "late", HomeHost: home.id, OperationID: 2})
		return err == nil
	})
	f.load = startTraffic(f, "g")
	f.eventually("the first messages are acked everywhere", func() bool {
		return !slices.ContainsFunc(f.full(), func(n *Node) bool {
			m, ok := auditHost{n}.machine(f.shard)
			if !ok {
				return true
			}
			g, _ := m.GroupByName("g")
			return g.Floor < 20
		})
	})
	return f
}

// A pairEdit returns a message's new value; nil deletes the message.
type pairEdit func(value []byte) []byte

func dropPair([]byte) []byte { return nil }

func garblePair(value []byte) []byte {
	value[len(value)-5] = 'X'
	return value
}

// forgePair changes the body and gives the record a checksum that fits.
func forgePair(value []byte) []byte {
	record := garblePair(value)[:len(value)-4]
	return binary.BigEndian.AppendUint32(record, crc32.Checksum(record, crc32.MakeTable(crc32.Castagnoli)))
}

func (f *faultFleet) alter(n *Node, address uint64, edit pairEdit) (key []byte) {
	m, ok := auditHost{n}.machine(f.shard)
	require.True(f, ok)
	key = binary.BigEndian.AppendUint64([]byte{2}, address)
	value, found, err := m.Shard().Get(key)
	require.NoError(f, err)
	require.True(f, found)
	b := m.Shard().NewBatch()
	if value = edit(value); value == nil {
		b.Delete(key)
	} else {
		b.Set(key, value)
	}
	require.NoError(f, m.Shard().Commit(b))
	m.Shard().Sync()
	f.Logf("host %d: message %d is altered", n.id, address)
	return key
}

func (f *faultFleet) compare() swarm.Report {
	n := f.awaitLeader(nil)
	r, known := n.audit.Await(f.ctx, f.shard, n.audit.Check(f.shard).Round)
	require.True(f, known)
	f.Logf("round at index %d: %s", r.Index, r.Verdict)
	for _, row := range r.Replicas {
		f.Logf("  host %d, replica %d: %.12s %s %s", row.Host, row.Replica, row.Root, row.Outcome, row.Reason)
	}
	return r
}

func (f *faultFleet) awaitRebuilt(n *Node, old queue.ReplicaID) {
	f.eventually("the rebuild has ended", func() bool {
		return f.replicaID(n) != old && len(n.raft.Catalog().Moves()) == 0
	})
	f.Logf("host %d: replica %d has replaced replica %d", n.id, f.replicaID(n), old)
}

func (f *faultFleet) differingKeys() (keys [][]byte) {
	e, found, err := f.full()[0].audit.Evidence(f.ctx, f.shard)
	require.NoError(f, err)
	require.True(f, found)
	require.Empty(f, e.Incomplete)
	for _, d := range e.Differences {
		keys = append(keys, d.Key)
	}
	return keys
}

// readLate has group "late" read the first messages, at whichever host hands them out. None may be altered.
func (f *faultFleet) readLate() {
	seen := map[queue.Address]bool{}
	lease := time.Second
	f.eventually("group late gets the first messages", func() bool {
		for _, n := range f.full() {
			ds, _, _ := n.Receive(f.ctx,
				api.Receive{Queue: "q", Group: "late", Max: 4, MaxBytes: 1 << 20, Lease: &lease})
			for _, d := range ds {
				require.NotContains(f, string(d.Message.Body), "X", "from host %d", n.id)
				seen[d.Message.Address] = true
			}
		}
		return seen[1] && seen[2]
	})
	f.Log("group late got the first messages unaltered")
}

func TestAlteredPairIsFoundIsolatedAndHealed(t *testing.T) {
	for name, c := range map[string]struct {
		full             int
		leader, follower pairEdit
	}{
		"changed on one of three":        {full: 3, follower: forgePair},
		"changed on the leader of three": {full: 3, leader: forgePair},
		"missing on one of three":        {full: 3, follower: dropPair},
		"changed on one of two":          {full: 2, follower: garblePair},
		"missing on the leader of two":   {full: 2, leader: dropPair},
		"two of three":                   {full: 3, leader: garblePair, follower: dropPair},
	} {
		fleettest.Case(t, name, func(t *testing.T) {
			f := openPairFleet(t, layoutOf{full: c.full})
			wrong, leader := map[*Node]queue.ReplicaID{}, f.awaitLeader(nil)
			follower := slices.DeleteFunc(f.full(), func(n *Node) bool { return n == leader })[0]
			var keys [][]byte
			for n, edit := range map[*Node]pairEdit{leader: c.leader, follower: c.follower} {
				if edit != nil {
					wrong[n], keys = f.replicaID(n), append(keys, f.alter(n, uint64(len(keys)+1), edit))
				}
			}
			r := f.compare()
			require.Equal(t, swarm.VerdictDivergent, r.Verdict)
			for _, row := range r.Replicas {
				require.Equal(t, wrong[f.nodes[row.Host-1]] != 0, row.Outcome == swarm.OutcomeWrong && row.Heal)
			}
			for n := range wrong {
				_, err := n.member.Partition(f.shard)
				require.True(t, err != nil || f.replaced(n), "the wrong replica still serves")
				t.Logf("host %d answers: %v", n.id, err)
			}
			f.readLate()
			for n, old := range wrong {
				f.awaitHealed(n, old)
			}
			differing := f.differingKeys()
			if name == "missing on the leader of two" {
				// The leader's housekeeping may pass the gap before the round. Only the replica with the gap then moves
				// its line and the hold of group late.
				differing = slices.DeleteFunc(differing, func(key []byte) bool {
					return slices.Contains([]string{"meta", "group 2"}, queue.DescribeKey(key))
				})
			}
			require.Equal(t, keys, differing)
			f.load.goesOn()
			require.Equal(t, swarm.VerdictEqual, f.compare().Verdict)
			f.load.end()
		})
	}
}

// Only the host of the wrong replica has the key, and another host runs the rounds.
func TestManualHealLeavesAWrongReplicaToTheOperator(t *testing.T) {
	fleettest.Run(t, func(t *testing.T) {
		f := openPairFleet(t, layoutOf{full: 3})
		f.load.end()
		at := int(f.follower().id - 1)
		f.stop(at)
		f.configs[at].AntiEntropy.ManualHeal = true
		f.start(at)
		f.awaitHealthy()
		wrong := f.nodes[at]
		old := f.replicaID(wrong)
		f.alter(wrong, 1, garblePair)
		for range 2 {
			r := f.compare()
			require.Equal(t, swarm.VerdictDivergent, r.Verdict)
			require.False(t, slices.ContainsFunc(r.Replicas, func(row swarm.ReplicaReport) bool { return row.Heal }))
			time.Sleep(2 * time.Second) // On the fake clock, a heal would have ended.
			require.True(t, wrong.raft.Standing(f.shard, old).Quarantined)
			require.Empty(t, wrong.raft.Planned())
			require.Zero(t, wrong.raft.CatchUpStats().Healed)
		}
		f.eventually("the rebuild is accepted", func() bool {
			return wrong.RebuildReplica(f.ctx, f.shard, wrong.id) == nil
		})
		f.awaitSuccessor(wrong, old)
		f.requireEqual()
	})
}

func TestSoundReplicasThatDifferWaitForTheOperator(t *testing.T) {
	fleettest.Run(t, testSoundReplicasThatDifferWaitForTheOperator)
}

func testSoundReplicasThatDifferWaitForTheOperator(t *testing.T) {
	f := openPairFleet(t, layoutOf{full: 2})
	wrong := f.awaitLeader(nil)
	old, key := f.replicaID(wrong), f.alter(wrong, 1, forgePair)
	for range 2 {
		require.Equal(t, swarm.VerdictUndecided, f.compare().Verdict)
		f.load.goesOn()
		require.Empty(t, wrong.raft.Planned())
		require.Equal(t, old, f.replicaID(wrong))
	}
	require.Equal(t, [][]byte{key}, f.differingKeys())
	f.eventually("the rebuild is accepted", func() bool { return wrong.RebuildReplica(f.ctx, f.shard, wrong.id) == nil })
	f.awaitRebuilt(wrong, old)
	require.Equal(t, swarm.VerdictEqual, f.compare().Verdict)
	for _, n := range f.full() {
		require.Zero(t, n.raft.Standing(f.shard, f.replicaID(n)))
	}
	f.readLate()
	f.load.end()
}

// A replay of the log would bring back the side that the operator has discarded.
func TestRebuildCopiesTheSideThatWasKept(t *testing.T) {
	fleettest.Run(t, testRebuildCopiesTheSideThatWasKept)
}

func testRebuildCopiesTheSideThatWasKept(t *testing.T) {
	f := openPairFleet(t, layoutOf{full: 2})
	f.load.end()
	discarded := f.awaitLeader(nil)
	old := f.replicaID(discarded)
	f.alter(f.nodes[2-discarded.id], 1, forgePair)
	require.Equal(t, swarm.VerdictUndecided, f.compare().Verdict)
	f.eventually("the rebuild is accepted", func() bool {
		return discarded.RebuildReplica(f.ctx, f.shard, discarded.id) == nil
	})
	f.awaitRebuilt(discarded, old)
	require.Equal(t, swarm.VerdictEqual, f.compare().Verdict)
}

// roundTrap holds the calls of a round from the first call that contains a text.
type roundTrap struct {
	text             string
	armed            atomic.Bool
	once             sync.Once
	reached, release chan struct{}
}

type trappedFaults struct {
	host.Faults
	trap *roundTrap
}

func (f trappedFaults) Peer(from, to uint64, under http.RoundTripper) http.RoundTripper {
	return trappedCalls{f.Faults.Peer(from, to, under), f.trap}
}

type trappedCalls struct {
	under http.RoundTripper
	*roundTrap
}

func (c trappedCalls) RoundTrip(r *http.Request) (*http.Response, error) {
	if !c.armed.Load() || !strings.HasSuffix(r.URL.Path, "/Audit") {
		return c.under.RoundTrip(r)
	}
	body, err := io.ReadAll(r.Body)
	if err != nil {
		return nil, err
	}
	if r.Body = io.NopCloser(bytes.NewReader(body)); bytes.Contains(body, []byte(c.text)) {
		c.once.Do(func() { close(c.reached) })
		select {
		case <-c.release:
		case <-r.Context().Done():
		}
	}
	return c.under.RoundTrip(r)
}

// Nobody asks for a round here. swarm's TestRoundSurvivesMishaps has every mishap at every call.
func TestInterruptedRoundIsRepeated(t *testing.T) {
	testtier.Integration(t, "a second or more of CPU")
	for _, op := range []string{"digest", "inspect", "page", "save_evidence"} {
		for _, who := range []string{"leader", "suspect"} {
			fleettest.Case(t, fmt.Sprintf("%s restarts at %s", who, op), func(t *testing.T) {
				trap := &roundTrap{text: `"op":"` + op, reached: make(chan struct{}), release: make(chan struct{})}
				f := openPairFleet(t, layoutOf{full: 3,
					config: func(c *Config) { c.AntiEntropy.Interval = time.Second },
					adjust: func(c *host.Config) { c.Faults = trappedFaults{c.Faults, trap} }})
				wrong := f.follower()
				old := f.replicaID(wrong)
				trap.armed.Store(true)
				f.alter(wrong, 1, forgePair)
				// If the suspect has become the leader, its own evidence takes no call.
				f.eventually("the round has come that far", func() bool {
					return isDone(trap.reached) || f.replaced(wrong)
				})
				victim := int(map[string]*Node{"leader": f.awaitLeader(nil), "suspect": wrong}[who].id - 1)
				f.stop(victim)
				close(trap.release)
				f.start(victim)
				wrong = f.nodes[wrong.id-1]
				f.awaitHealed(wrong, old)
				f.eventually("the healed replica is compared", func() bool {
					h, _ := wrong.audit.History(f.shard)
					return !h.Compared.IsZero() && h.Last.Verdict == swarm.VerdictEqual
				})
				for _, n := range f.full() {
					require.Equal(t, n == wrong, f.replaced(n), "only the wrong replica was healed")
				}
				f.readLate()
				f.load.end()
			})
		}
	}
}

func isDone(c <-chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func TestRoundOnALowDisk(t *testing.T) { fleettest.Run(t, testRoundOnALowDisk) }

func testRoundOnALowDisk(t *testing.T) {
	f := openPairFleet(t, layoutOf{full: 3})
	f.load.end()
	restart := func(lowSpaceBytes uint64) *Node {
		f.stop(2)
		f.configs[2].LowSpaceBytes = lowSpaceBytes
		f.start(2)
		return f.nodes[2]
	}
	old, key := f.replicaID(f.nodes[2]), f.alter(f.nodes[2], 1, forgePair)
	wrong := restart(1 << 62)
	f.eventually("all hosts know of the low disk", func() bool {
		return !slices.ContainsFunc(f.full(), func(n *Node) bool {
			return n.raft.LowSpace(f.shard) == 0 || !n.Serves(wrong.id, f.shard)
		})
	})
	require.Equal(t, swarm.VerdictDivergent, f.compare().Verdict)
	require.Equal(t, [][]byte{key}, f.differingKeys())
	f.readLate()
	f.awaitHealed(wrong, old) // a small state fits below the line
	require.Equal(t, swarm.VerdictEqual, f.compare().Verdict)
}

func TestAntiEntropyKeysAreChecked(t *testing.T) {
	for text, want := range map[string]string{
		"interval: 10ms":              "anti_entropy.interval: 10ms: use 1s to 8760h",
		"scrub_interval: -1h":         "anti_entropy.scrub_interval: -1h0m0s: use 1s to 8760h",
		"snapshot_hold: 9000h":        "anti_entropy.snapshot_hold: 9000h0m0s: use 1s to 8760h",
		"scrub_interval: 7x":          `anti_entropy.scrub_interval: "7x" is not a duration`,
		"interval: 60":                `anti_entropy.interval: "60" lacks a unit`,
		"interval: 0s":                "anti_entropy.interval: 0s: use 1s to 8760h",
		"read_bytes_per_second: 32":   "anti_entropy.read_bytes_per_second: 32: use 1048576",
		"read_bytes_per_second: 32XB": `anti_entropy.read_bytes_per_second: "32XB" has an unknown unit`,
		"intervall: 1h":               `unknown key "intervall"`,
	} {
		_, err := ParseConfig([]byte("anti_entropy: {" + text + "}"))
		require.ErrorContains(t, err, want)
	}
	c, _ := ParseConfig([]byte("anti_entropy: {interval: 90m, read_bytes_per_second: 2097152}"))
	require.Equal(t, AntiEntropy{Interval: 90 * time.Minute, ReadBytesPerSecond: 2 << 20}, c.AntiEntropy)
}
