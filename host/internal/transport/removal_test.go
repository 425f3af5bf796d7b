package transport

import (
	"testing"

	"github.com/lni/dragonboat/v4/raftpb"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/hosttest"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/queue"
)

// removal is a Replicate whose entry 11 removes a replica.
func removal(to, removed, commit uint64) raftpb.Message {
	m := hosttest.Replicate(catalog.FirstQueueShard, to, 10, 1)
	m.Commit = commit
	m.Entries[0] = raftpb.Entry{Type: raftpb.ConfigChangeEntry, Index: 11, Term: 1,
		Cmd: raftpb.MustMarshal(&raftpb.ConfigChange{Type: raftpb.RemoveNode, ReplicaID: removed})}
	return m
}

func TestFullReplicaGetsItsRemovalOnlyOnceThatIsCommitted(t *testing.T) {
	proposed := removal(2, 2, 0)
	proposed.Type, proposed.Entries[0].Index = raftpb.Propose, 0
	for name, c := range map[string]struct {
		m    raftpb.Message
		sent bool
	}{
		"uncommitted":                  {removal(2, 2, 10), false},
		"forwarded to it as leader":    {proposed, false},
		"committed":                    {removal(2, 2, 11), true},
		"the removal of another voter": {removal(2, 3, 10), true},
		"a witness's own removal":      {removal(3, 3, 10), true},
	} {
		conn := &recorder{}
		holding := newWitnessConn(witnessed(t).transport, conn)
		require.NoError(t, holding.SendMessageBatch(raftpb.MessageBatch{Requests: []raftpb.Message{c.m}}))
		holding.Close()
		require.Equal(t, c.sent, len(conn.sent) == 1, name)
	}
}

func TestWitnessDoesNotWaitForAReplicaThatIsRemoved(t *testing.T) {
	h, conn := witnessed(t), &recorder{}
	h.tracker.OnReport(2, peer.CopyReport{Shard: catalog.FirstQueueShard, Replica: 2, Durable: 10, Term: 1, Applied: 10},
		1, 1)
	c := newWitnessConn(h.transport, conn)
	defer c.Close()
	both := []raftpb.Message{removal(2, 2, 10), removal(3, 2, 10)}
	require.NoError(t, c.SendMessageBatch(raftpb.MessageBatch{Requests: both}))
	require.Equal(t, []uint64{11}, conn.lasts())
}

// In any other shard the leader may need the vote of the replica that it removes.
func TestOnlyOneOfTwoFullVotersIsAQuorumWithAWitness(t *testing.T) {
	replicas := []catalog.Replica{{ID: 1, Birth: catalog.BirthInitial}, {ID: 2, Birth: catalog.BirthInitial},
		{ID: 3, Birth: catalog.BirthWitness, Member: true}, {ID: 4, Birth: catalog.BirthInitial}}
	for n, want := range map[int]bool{2: false, 3: true, 4: false} {
		require.Equal(t, want, isQuorumWithWitness(catalog.Placement{Replicas: replicas[:n]}, 2), "%d voters", n)
	}
}

// A lost replica counts toward the quorum until it is removed.
func TestLostVoterCountsTowardTheQuorumOfARemoval(t *testing.T) {
	full, witness := catalog.Replica{Birth: catalog.BirthInitial}, catalog.Replica{Birth: catalog.BirthWitness}
	promoted := catalog.Replica{Birth: catalog.BirthNonVoting, Member: true}
	for name, c := range map[string]struct {
		fourth catalog.Replica
		state  catalog.ReplicaState
		want   bool
	}{
		"a lost full voter":         {full, catalog.ReplicaLost, false},
		"a lost promoted replica":   {promoted, catalog.ReplicaLost, false},
		"a lost witness":            {witness, catalog.ReplicaLost, false},
		"a lost non-voting replica": {catalog.Replica{Birth: catalog.BirthNonVoting}, catalog.ReplicaLost, true},
		"a retired full voter":      {full, catalog.ReplicaRetired, true},
		"a removed witness":         {witness, catalog.ReplicaRemoved, true},
	} {
		p := catalog.Placement{Replicas: []catalog.Replica{full, full, witness, c.fourth}}
		for i := range p.Replicas {
			p.Replicas[i].ID = queue.ReplicaID(i + 1)
		}
		p.Replicas[3].State = c.state
		require.Equal(t, c.want, isQuorumWithWitness(p, 2), name)
	}
}
