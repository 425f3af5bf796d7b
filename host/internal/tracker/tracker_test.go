package tracker

import (
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/quarantine"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/internal/faketime"
)

const copyShard = 7

func look(c *Tracker, term, index uint64) (have, may int) {
	have, may, _ = c.count(copyShard, term, index, false)
	return have, may
}

// TestCopiesNeedTheLeadersTerm is the model's trace "durable index without its term": a follower whose last entry is another
// leader's may hold something else at the index.
func TestCopiesNeedTheLeadersTerm(t *testing.T) {
	c := &Tracker{}
	c.OnReport(2, peer.CopyReport{Shard: copyShard, Replica: 2, Durable: 1, Term: 1, Applied: 1}, 1, 1)
	have, may := look(c, 2, 1)
	require.Equal(t, 1, have, "what is applied is committed, whatever the term")
	require.Zero(t, may)
	c.OnReport(2, peer.CopyReport{Shard: copyShard, Replica: 2, Durable: 5, Term: 1, Applied: 1}, 1, 1)
	have, may = look(c, 2, 3)
	require.Zero(t, have, "durable in an older term is no copy")
	require.Equal(t, 1, may)
	c.OnReport(2, peer.CopyReport{Shard: copyShard, Replica: 2, Durable: 3, Term: 2, Applied: 1}, 1, 1)
	have, _ = look(c, 2, 3)
	require.Equal(t, 1, have)
	have, _ = look(c, 2, 4)
	require.Zero(t, have)
}

// TestCopiesOfANewShard: for a second, the other full replicas of a new shard may have an entry though they have told nothing yet; entries are not
// kept from the witness for that.
func TestCopiesOfANewShard(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := &Tracker{}
		c.Expect(copyShard, 1)
		have, may := look(c, 2, 3)
		require.Equal(t, []int{0, 1}, []int{have, may})
		_, may, _ = c.count(copyShard, 2, 3, true)
		require.Zero(t, may)
		require.True(t, c.TrySendToWitness(copyShard, 2, 3))
		c.OnReport(2, peer.CopyReport{Shard: copyShard, Replica: 2, Durable: 3, Term: 2, Applied: 1}, 2, 1)
		have, may = look(c, 2, 3)
		require.Equal(t, []int{1, 0}, []int{have, may}, "it has told")
		have, may = look(c, 2, 4)
		require.Equal(t, []int{0, 1}, []int{have, may})
		young, _ := c.isNew(copyShard)
		require.True(t, young)
		c.OnDisconnect(2)
		c.OnDisconnect(2)
		_, may = look(c, 2, 4)
		require.Zero(t, may, "it is away")

		c.Expect(copyShard+1, 1)
		_, may, _ = c.count(copyShard+1, 2, 4, false)
		require.Equal(t, 1, may)
		<-time.After(firstReportWait)
		_, may, _ = c.count(copyShard+1, 2, 4, false)
		require.Zero(t, may, "a second is over")
		young, _ = c.isNew(copyShard + 1)
		require.False(t, young)
		c.Forget(copyShard)
		young, _ = c.isNew(copyShard)
		require.False(t, young)
		require.Len(t, c.shards, 1, "a question makes no entry")
	})
}

// TestCopiesLeaveAndReturn: a broken connection or a stalled replica is out of sync at once, and back when it has applied what
// was committed when it came back.
func TestCopiesLeaveAndReturn(t *testing.T) {
	c := &Tracker{}
	report := func(durable, applied, leaderApplied uint64) {
		c.OnReport(2, peer.CopyReport{Shard: copyShard, Replica: 2, Durable: durable, Term: 1, Applied: applied}, 1, leaderApplied)
	}
	report(10, 9, 10)
	require.Zero(t, c.followersInSync(copyShard), "it has not applied what was committed when it was first heard of")
	report(11, 10, 20)
	require.Equal(t, 1, c.followersInSync(copyShard), "the mark is the one of the first report")

	c.OnDisconnect(2)
	require.Zero(t, c.followersInSync(copyShard))
	have, may := look(c, 1, 5)
	require.Zero(t, have, "a host that cannot be asked does not count, whatever it once said")
	require.Zero(t, may)
	report(30, 25, 30)
	require.Zero(t, c.followersInSync(copyShard))
	report(31, 30, 40)
	require.Equal(t, 1, c.followersInSync(copyShard))

	c.expire(copyShard, 1, 32, time.Now().Add(-time.Hour))
	require.Equal(t, 1, c.followersInSync(copyShard), "it has just made progress")
	c.mu.Lock()
	c.shards[copyShard].replicas[2].at = time.Now().Add(-2 * CopyTimeout)
	c.mu.Unlock()
	c.expire(copyShard, 1, 31, time.Now().Add(-time.Hour))
	require.Equal(t, 1, c.followersInSync(copyShard), "nothing waits for it")
	c.expire(copyShard, 1, 32, time.Now().Add(-time.Hour))
	require.Zero(t, c.followersInSync(copyShard), "no progress for copyTimeout on an entry that waits")
}

func TestCopiesOfOtherHostsAreTheirOwn(t *testing.T) {
	c := &Tracker{}
	c.OnReport(2, peer.CopyReport{Shard: copyShard, Replica: 2, Durable: 3, Term: 1, Applied: 3}, 1, 1)
	c.OnReport(3, peer.CopyReport{Shard: copyShard, Replica: 3, Durable: 1, Term: 1, Applied: 1}, 1, 1)
	c.OnDisconnect(3)
	have, may := look(c, 1, 3)
	require.Equal(t, 1, have)
	require.Zero(t, may)
	c.Forget(copyShard)
	have, _ = look(c, 1, 1)
	require.Zero(t, have)
}

func TestNeedsReports(t *testing.T) {
	three := catalog.Placement{Replicas: []catalog.Replica{{ID: 1, Birth: catalog.BirthInitial}, {ID: 2, Birth: catalog.BirthInitial}, {ID: 3, Birth: catalog.BirthInitial}}}
	require.False(t, needsReports(three), "every quorum of three full replicas holds two bodies")
	three.Replicas[2].Birth = catalog.BirthWitness
	require.True(t, needsReports(three))
	three.Replicas[2].State = catalog.ReplicaRemoved
	require.False(t, needsReports(three))
}

// TestInSyncInANewTerm: what a witness was told in an older term does not count under a leader of a newer one, whose first
// entry outranks it.
func TestInSyncInANewTerm(t *testing.T) {
	h := witnessed(t)
	shard := catalog.FirstQueueShard
	require.True(t, h.tracker.TrySendToWitness(shard, 1, 100))
	h.tracker.OnReport(2, peer.CopyReport{Shard: shard, Replica: 2, Durable: 50, Term: 1, Applied: 50}, 1, 50)
	require.Zero(t, h.tracker.followersInSync(shard))
	require.True(t, h.tracker.TrySendToWitness(shard, 2, 50))
	require.Equal(t, 1, h.tracker.followersInSync(shard))
	require.False(t, h.tracker.TrySendToWitness(shard, 1, 100), "a late message of the old term waits like any other")
	require.Equal(t, 1, h.tracker.followersInSync(shard))
}

// TestWitnessWaitsForEveryReplicaInSync: a replica that is being added may be ahead of the one that votes.
func TestWitnessWaitsForEveryReplicaInSync(t *testing.T) {
	h := witnessed(t)
	shard := catalog.FirstQueueShard
	report := func(replica, durable uint64) {
		h.tracker.OnReport(replica, peer.CopyReport{Shard: shard, Replica: replica, Durable: durable, Term: 1, Applied: durable}, 1, 1)
	}
	report(2, 10)
	report(4, 20)
	require.False(t, h.tracker.TrySendToWitness(shard, 1, 20))
	report(2, 20)
	require.True(t, h.tracker.TrySendToWitness(shard, 1, 20))
}

func TestWitnessWaitsForQuarantinedReplica(t *testing.T) {
	c := &Tracker{}
	c.SetStandings(map[uint64]quarantine.Shard{2: {{Shard: 2, Replica: 5, Quarantined: true}}})
	c.OnReport(5, peer.CopyReport{Shard: 2, Replica: 5, Durable: 9, Term: 1, Applied: 9}, 1, 9)
	have, may, _ := c.count(2, 1, 9, false)
	require.Zero(t, have+may+c.followersInSync(2))
	require.True(t, c.TrySendToWitness(2, 1, 9))
	require.False(t, c.TrySendToWitness(2, 1, 10), "the replica must be able to lead after a release")
}

// TestSlowReplicaIsInSyncOnlyWhenClose: a replica that is in sync holds up the witness, and so every commit.
func TestSlowReplicaIsInSyncOnlyWhenClose(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		c := &Tracker{}
		holdsUp := func(after time.Duration, has, leaderHas uint64) bool {
			<-time.After(after)
			c.OnReport(2, peer.CopyReport{Shard: copyShard, Replica: 2, Durable: has, Term: 1, Applied: has}, 1, leaderHas)
			return !c.TrySendToWitness(copyShard, 1, leaderHas+1)
		}
		require.False(t, holdsUp(0, 10, 1000))
		require.False(t, holdsUp(20*time.Second, 1000, 1400), "it lacks the writes of 20 s")
		require.False(t, holdsUp(time.Second, 1400, 1420), "it lacks the writes of 1 s")
		require.True(t, holdsUp(100*time.Millisecond, 1420, 1422))

		c.OnDisconnect(2)
		require.False(t, holdsUp(0, 1422, 2000))
		require.True(t, holdsUp(time.Minute, 2000, 2000), "nothing was written meanwhile")
	})
}
