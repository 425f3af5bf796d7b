package node

import (
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/swarm"
)

// rotMessages returns the messages of openRotFleet, whose bodies do not compress.
func rotMessages() []queue.Message {
	messages, noise := make([]queue.Message, 100), rand.NewChaCha8([32]byte{})
	for i := range messages {
		messages[i].Body = make([]byte, 1000)
		_, _ = noise.Read(messages[i].Body)
	}
	return messages
}

// openRotFleet has its messages in table files, and also in the caches, which hide what happens to the files.
func openRotFleet(t *testing.T, l layoutOf) *faultFleet {
	more := l.config
	l.config = func(c *Config) {
		if c.NoBodyReferences = true; more != nil {
			more(c)
		}
	}
	f := openComparedFleet(t, l)
	f.publishBatch(1, rotMessages())
	f.requireEqual()
	for _, n := range f.full() {
		f.stateOn(n).Shard().Sync()
	}
	f.requireMessages()
	return f
}

func (f *faultFleet) requireMessages() {
	for _, n := range f.full() {
		for i, want := range rotMessages() {
			got, _, err := f.stateOn(n).Message(queue.Address(i + 1))
			require.NoError(f, err)
			require.Equal(f, want.Body, got.Body, "message %d on host %d", i+1, n.id)
		}
	}
}

// flip changes one bit of a message in a host's table file, and returns the replica that it hits.
func (f *faultFleet) flip(n *Node, message int) queue.ReplicaID {
	hit := f.replicaID(n)
	spoil(f.T, n, rotMessages()[message].Body, oneBit)
	return hit
}

func TestRoundFindsAFlippedBit(t *testing.T) {
	for name, c := range map[string]struct {
		full             int
		leader, follower bool
	}{
		"one of three":      {full: 3, follower: true},
		"one of two":        {full: 2, follower: true},
		"the leader of two": {full: 2, leader: true},
		"two of three":      {full: 3, leader: true, follower: true},
	} {
		fleettest.Case(t, name, func(t *testing.T) {
			f := openRotFleet(t, layoutOf{full: c.full})
			hit, leader := map[*Node]queue.ReplicaID{}, f.awaitLeader(nil)
			if c.leader {
				hit[leader] = f.flip(leader, 30)
			}
			if n := slices.DeleteFunc(f.full(), func(n *Node) bool { return n == leader })[0]; c.follower {
				hit[n] = f.flip(n, 70)
			}
			r := f.verdict()
			require.Equal(t, swarm.VerdictDivergent, r.Verdict, "%+v", r)
			for _, row := range r.Replicas {
				_, damaged := hit[f.nodes[row.Host-1]]
				require.Equal(t, damaged, row.Outcome == swarm.OutcomeWrong, "%+v", row)
				if damaged {
					require.Contains(t, row.Reason, "checksum")
				}
			}
			for n, old := range hit {
				f.awaitHealed(n, old)
			}
			f.requireEqual()
			f.requireMessages()
		})
	}
}

func TestScrubFindsAFlippedBitInAnIdleQueue(t *testing.T) {
	fleettest.Run(t, testScrubFindsAFlippedBitInAnIdleQueue)
}

func testScrubFindsAFlippedBitInAnIdleQueue(t *testing.T) {
	f := openRotFleet(t, layoutOf{full: 2, config: func(c *Config) { c.AntiEntropy.ScrubInterval = time.Second }})
	victim, sound := f.full()[0], f.stateOn(f.full()[1])
	f.eventually("the last entry of housekeeping", func() bool { return sound.Meta().FormatLevel >= queue.LevelLife })
	applied, old := f.requireEqual().Index, f.flip(victim, 50)
	f.awaitEvent(victim, "replica-damaged")
	require.Equal(t, itoa(applied), f.awaitEvent(victim, "catch-up-switched")["index"], "a scrub writes no entry")
	f.awaitHealed(victim, old)
	f.requireEqual()
	f.requireMessages()
}

func TestReplicaThatDoesNotOpenIsHealedOnceAndThenRebuilt(t *testing.T) {
	fleettest.Run(t, testReplicaThatDoesNotOpenIsHealedOnceAndThenRebuilt)
}

func testReplicaThatDoesNotOpenIsHealedOnceAndThenRebuilt(t *testing.T) {
	f := openRotFleet(t, layoutOf{full: 2})
	n := f.nodes[1]
	f.stop(1)
	id := f.flip(n, len(rotMessages())-1) // the block also holds keys that a start reads
	f.start(1)
	n = f.nodes[1]
	f.awaitEvent(n, "replica-stuck")
	f.awaitHealed(n, id)
	f.requireMessages()
	n.raft.ReadFailed(f.shard, queue.ErrDamaged)
	f.awaitSuccessor(n, id)
	f.requireEqual()
}
