package flow

import "github.com/lni/dragonboat/v4/raftpb"

// omitted marks an entry whose body was left out. No other metadata entry has a command.
var omitted = []byte("omitted")

// Omit replaces a committed entry that the engine has read for a follower with a placeholder, which takes no memory. A
// Sender never sends a placeholder: it reads the entry from the log when the follower's turn comes. The engine itself
// turns a placeholder into the metadata entry that a witness gets.
func Omit(e *raftpb.Entry) {
	*e = raftpb.Entry{Type: raftpb.MetadataEntry, Index: e.Index, Term: e.Term, Cmd: omitted}
}

// sendable returns the entries of a Replicate message that follow its last placeholder, and the position before them.
func sendable(m *raftpb.Message) (after position, entries []raftpb.Entry) {
	for i := len(m.Entries) - 1; i >= 0; i-- {
		if e := &m.Entries[i]; e.Type == raftpb.MetadataEntry && len(e.Cmd) > 0 {
			return position{e.Index, e.Term}, m.Entries[i+1:]
		}
	}
	return position{m.LogIndex, m.LogTerm}, m.Entries
}

// hasPlaceholder says whether a message would give its receiver an entry without the entry's body.
func hasPlaceholder(m *raftpb.Message) bool {
	_, entries := sendable(m)
	return len(entries) < len(m.Entries)
}
