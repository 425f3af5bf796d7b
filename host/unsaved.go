package host

import (
	"context"
	"slices"
	"time"

	"github.com/lni/dragonboat/v4/raftpb"
)

// The engine sends entries before it saves them, and a shard's only voter also wins and commits without a message. A
// power loss could then take back what a follower was told. This file keeps such a voter's messages behind its disk,
// and every leader's entries for a witness.

// withoutUnsaved returns the messages that may leave. A Replicate of a term that is not on disk is dropped, and Raft
// sends it again: after a power loss the voter would use that term for other entries, which the follower could not
// tell from those that it has. A lone voter's commit index is limited to its disk, or the follower would apply an entry
// whose index goes to another entry.
func (t *transports) withoutUnsaved(messages []raftpb.Message) []raftpb.Message {
	unsaved := func(m raftpb.Message) bool {
		return m.Type == raftpb.Replicate && m.Term > t.engine.savedTerm(m.ShardID)
	}
	if slices.ContainsFunc(messages, unsaved) {
		messages = slices.DeleteFunc(slices.Clone(messages), unsaved)
	}
	for i := range messages {
		m := &messages[i]
		if m.Type != raftpb.Replicate {
			continue
		}
		if p, ok := t.roster.Placement(m.ShardID); ok && p.Alone() {
			m.Commit = min(m.Commit, t.engine.durable(m.ShardID))
		}
	}
	return messages
}

// mayTell says whether a Replicate may go to a witness now. A witness that is ahead of the leader's disk would refuse
// the leader its vote after a power loss, and no other replica may have the entries.
func (t *transports) mayTell(m *raftpb.Message) bool {
	return t.nextSave(m) == nil && t.copies.mayTell(m.ShardID, m.Term, lastOf(m))
}

// nextSave returns nil once this host has saved a message's entries, and else a channel that its next save closes.
func (t *transports) nextSave(m *raftpb.Message) <-chan struct{} {
	if v, ok := t.engine.replicas.Load(m.ShardID); ok {
		return v.(*running).nextSave(lastOf(m), m.Term)
	}
	return nil
}

func (t *transports) awaitSaved(ctx context.Context, m *raftpb.Message) {
	for saved := t.nextSave(m); saved != nil && ctx.Err() == nil; saved = t.nextSave(m) {
		select {
		case <-saved:
		case <-time.After(copyTimeout): // The replica may have stopped.
		case <-ctx.Done():
		}
	}
}

// termsSaved takes the updates that the log has made durable.
func (e *engine) termsSaved(updates []raftpb.Update) {
	for i := range updates {
		if u := &updates[i]; u.Term != 0 {
			if v, ok := e.replicas.Load(u.ShardID); ok && uint64(v.(*running).id) == u.ReplicaID {
				v.(*running).savedTerm.Store(u.Term)
			}
		}
	}
}

// savedTerm is the last term that a shard's replica has saved since its start; 0 if the replica does not run. A leader
// has always saved a term since its start.
func (e *engine) savedTerm(shard uint64) uint64 {
	if v, ok := e.replicas.Load(shard); ok {
		return v.(*running).savedTerm.Load()
	}
	return 0
}

// durable is the last index of a shard that this host has on disk; 0 if its replica does not run.
func (e *engine) durable(shard uint64) uint64 {
	run, err := e.running(shard)
	if err != nil {
		return 0
	}
	index, _ := run.last()
	return index
}
