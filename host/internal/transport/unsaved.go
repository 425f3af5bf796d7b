package transport

import (
	"context"
	"slices"
	"time"

	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/tierq/tierq/host/internal/tracker"
)

// The engine sends entries before it saves them, and a shard's only voter also wins and commits without a message. A
// power loss could then take back what a follower was told. This file keeps such a voter's messages behind its disk,
// and every leader's entries for a witness.

// withoutUnsaved returns the messages that may leave. A Replicate of a term that is not on disk is dropped, and Raft
// sends it again: after a power loss the voter would use that term for other entries, which the follower could not
// tell from those that it has. A lone voter's commit index is limited to its disk, or the follower would apply an entry
// whose index goes to another entry.
func (f *Factory) withoutUnsaved(messages []raftpb.Message) []raftpb.Message {
	unsaved := func(m raftpb.Message) bool {
		return m.Type == raftpb.Replicate && m.Term > f.engine.SavedTerm(m.ShardID)
	}
	if slices.ContainsFunc(messages, unsaved) {
		messages = slices.DeleteFunc(slices.Clone(messages), unsaved)
	}
	for i := range messages {
		m := &messages[i]
		if m.Type != raftpb.Replicate {
			continue
		}
		if p, ok := f.roster.Placement(m.ShardID); ok && p.Alone() {
			m.Commit = min(m.Commit, f.engine.Durable(m.ShardID))
		}
	}
	return messages
}

// trySendToWitness says whether a Replicate may go to a witness now. A witness that is ahead of the leader's disk would refuse
// the leader its vote after a power loss, and no other replica may have the entries.
func (f *Factory) trySendToWitness(m *raftpb.Message) bool {
	return f.nextSave(m) == nil && f.tracker.TrySendToWitness(m.ShardID, m.Term, lastOf(m))
}

// nextSave returns nil once this host has saved a message's entries, and else a channel that its next save closes.
func (f *Factory) nextSave(m *raftpb.Message) <-chan struct{} {
	if run, ok := f.engine.Replica(m.ShardID); ok {
		return run.NextSave(lastOf(m), m.Term)
	}
	return nil
}

func (f *Factory) awaitSaved(ctx context.Context, m *raftpb.Message) {
	for saved := f.nextSave(m); saved != nil && ctx.Err() == nil; saved = f.nextSave(m) {
		select {
		case <-saved:
		case <-time.After(tracker.CopyTimeout): // The replica may have stopped.
		case <-ctx.Done():
		}
	}
}
