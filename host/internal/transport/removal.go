package transport

import (
	"slices"

	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/tierq/tierq/host/catalog"
)

// A rebuild removes a full replica from a shard of two full replicas and a witness. If that replica became the leader,
// it could commit its own removal with the witness alone, and would then stop. The witness would be ahead of the only
// full replica that is left, and would refuse it every vote. So the replica gets the entry of its removal only once
// that entry is committed.

// withoutEarlyRemovals drops the messages that carry an uncommitted removal of their receiver. Raft sends the entries
// of a dropped Replicate again.
func (f *Factory) withoutEarlyRemovals(messages []raftpb.Message) []raftpb.Message {
	if !slices.ContainsFunc(messages, removesReceiver) {
		return messages
	}
	return slices.DeleteFunc(slices.Clone(messages), func(m raftpb.Message) bool {
		p, _ := f.roster.Placement(m.ShardID)
		if !removesReceiver(m) || !isQuorumWithWitness(p, m.To) {
			return false
		}
		// Tell the tracker to stop waiting for the replica that is being removed. Otherwise the transport would hold
		// the entry back from the witness until that replica has it, and that replica does not get it.
		f.tracker.DropReplica(m.ShardID, m.To)
		return true
	})
}

// removesReceiver reports whether a message carries an uncommitted removal of its receiver. That can be a Replicate, or
// a forwarded Propose if the receiver has become the leader since the sender decided on the removal.
func removesReceiver(m raftpb.Message) bool {
	for i := range m.Entries {
		e := &m.Entries[i]
		if e.Type != raftpb.ConfigChangeEntry || m.Type == raftpb.Replicate && e.Index <= m.Commit {
			continue
		}
		var c raftpb.ConfigChange
		if c.Unmarshal(e.Cmd) == nil && c.Type == raftpb.RemoveNode && c.ReplicaID == m.To {
			return true
		}
	}
	return false
}

// isQuorumWithWitness reports whether a shard's voters are exactly two full replicas and a witness, and the given
// replica is one of the two. It returns false if the shard has a lost voter. Such a voter still counts toward the size
// of the quorum until it is removed, so a commit needs all the other voters.
func isQuorumWithWitness(p catalog.Placement, replica uint64) bool {
	full, witnesses, among := 0, 0, false
	for _, r := range p.Seats() {
		switch {
		case r.Birth == catalog.BirthNonVoting && !r.Member:
		case r.State == catalog.ReplicaLost:
			return false
		// A witness always counts as a voter, because it may already vote in Raft before the catalog records it as a
		// member.
		case r.Birth == catalog.BirthWitness:
			witnesses++
		default:
			full, among = full+1, among || uint64(r.ID) == replica
		}
	}
	return among && full == 2 && witnesses == 1
}
