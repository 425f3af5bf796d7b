package transport

import (
	"context"
	"slices"
	"time"

	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/tierq/tierq/host/internal/tracker"
)

// Dragonboat sends entries before it saves them, and a shard's only voter wins and commits without any message. A power
// loss could then take back what a follower was told. This file therefore keeps such a voter from announcing a term or
// a commit index that is not on its own disk yet. It also makes every leader save its entries before it sends them to a
// witness.

// withoutUnsaved makes the outgoing messages safe against a power loss of this host.
//
// It drops a Replicate whose term is not on this host's disk yet, and Raft sends the entries again later. After a power
// loss, a shard's only voter would otherwise use the same term again for different entries. A follower could not tell
// those from the entries that it already has.
//
// If the sender is the shard's only voter, withoutUnsaved also lowers the commit index in a Replicate to the last index
// that is durable on this host. Otherwise the follower could apply an entry that the leader then loses, and replaces by
// another one.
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

// trySendToWitness reports whether a Replicate may go to a witness now: this host and all in-sync followers must have
// its entries on disk. A witness that is ahead of the leader's disk would refuse the leader its vote after a power
// loss, and no other replica may have the entries.
func (f *Factory) trySendToWitness(m *raftpb.Message) bool {
	return f.nextSave(m) == nil && f.tracker.TrySendToWitness(m.ShardID, m.Term, lastOf(m))
}

// nextSave returns nil if this host has saved a message's entries. Otherwise it returns a channel that the next save
// closes.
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
