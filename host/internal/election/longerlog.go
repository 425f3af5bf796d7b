package election

import (
	"sync"
	"time"

	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/tierq/tierq/host/internal/engine"
)

// In a shard of full replicas, the leader sends new entries at once only to as many followers as a quorum needs. The
// other followers get them a little later. After the leader's crash, such a follower may have a shorter log, and then
// cannot win the election. If it campaigns first, a replica with a longer log refuses to vote for it. The code in this
// file makes that replica campaign at once, without waiting for its turn or its election timeout.

// voteRequests remembers the latest term in which a replica was asked for a vote or a pre-vote. Safe for concurrent
// use.
type voteRequests struct {
	mu      sync.Mutex
	term    uint64
	shorter uint64 // the first candidate, if every candidate of the term has a shorter log; else 0
}

// ballots holds the vote requests of each replica.
var ballots = engine.NewSlot[voteRequests]()

// received records a vote request. index and term are those of the replica's own last entry.
func (v *voteRequests) received(m *raftpb.Message, index, term uint64) {
	v.mu.Lock()
	defer v.mu.Unlock()
	shorter := m.LogTerm < term || m.LogTerm == term && m.LogIndex < index
	switch {
	case m.Term < v.term:
	case !shorter:
		v.term, v.shorter = m.Term, 0
	case m.Term > v.term:
		v.term, v.shorter = m.Term, m.From
	}
}

// refused reports whether m, a rejection that this replica sends, goes to a candidate whose log is shorter. Such a
// rejection shows that both the candidate and this replica have lost the leader: as long as a replica hears its leader,
// dragonboat does not answer vote requests of a later term.
func (v *voteRequests) refused(m *raftpb.Message) bool {
	v.mu.Lock()
	defer v.mu.Unlock()
	// The response must belong to the recorded request. A vote request moves the replica to the candidate's term, so
	// the response has that term. A pre-vote request names a future term, so its rejection has a lower one.
	current := m.Type == raftpb.RequestVoteResp && m.Term == v.term ||
		m.Type == raftpb.RequestPreVoteResp && m.Term < v.term
	if !current || v.shorter != m.To {
		return false
	}
	v.shorter = 0
	return true
}

// noteCandidate records a vote request that the engine is about to get.
func (o *Observer) noteCandidate(m *raftpb.Message) {
	if m.Type != raftpb.RequestVote && m.Type != raftpb.RequestPreVote {
		return
	}
	if run, err := o.engine.FullReplica(m.ShardID); err == nil && uint64(run.ID) == m.To {
		index, term := run.LastEntry()
		ballots.Of(run).received(m, index, term)
	}
}

// Sent looks at the messages that the engine sends. If a replica rejects a candidate because of a shorter log, Sent
// makes that replica campaign at once. Sent may change a standby's vote requests in place.
func (o *Observer) Sent(messages []raftpb.Message) {
	for i := range messages {
		m := &messages[i]
		o.deferToOthers(m)
		if !m.Reject || m.Type != raftpb.RequestVoteResp && m.Type != raftpb.RequestPreVoteResp {
			continue
		}
		// A rejected pre-vote shows that two replicas have lost the leader. Among five voters, those two are no quorum,
		// and must not depose the leader. So a rejected pre-vote starts a campaign only in a shard of three voters.
		needed := o.tracker.FollowersNeeded(m.ShardID)
		if needed == 0 || needed > 1 && m.Type == raftpb.RequestPreVoteResp {
			continue
		}
		if run, err := o.engine.FullReplica(m.ShardID); err == nil && ballots.Of(run).refused(m) {
			deferrals.Of(run).waive(time.Now())
			o.engine.Inject(raftpb.Message{
				Type: raftpb.TimeoutNow, ShardID: m.ShardID, To: m.From, From: m.To, Term: m.Term,
			})
		}
	}
}
