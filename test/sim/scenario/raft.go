//go:build sim && linux && amd64

package main

import (
	"bytes"
	"encoding/binary"
	"net/netip"

	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/tierq/tierq/test/sim/internal/check"
	"github.com/tierq/tierq/test/sim/internal/machine"
	"github.com/tierq/tierq/wal"
)

// A batch of messages on the Raft port (host/raftnet/plain.go): these bytes, the length, two checksums, the payload.
var batchBegins = []byte{0xAE, 0x7D, 0, 100}

const batchHeaderBytes = 20

// watchRaft checks the Raft messages of a packet. It skips a batch that spans packets.
func (f *fleet) watchRaft(from *machine.Machine, to netip.AddrPort, data []byte) {
	for to.Port() == raftPort && len(data) > batchHeaderBytes && bytes.HasPrefix(data, batchBegins) {
		end := batchHeaderBytes + binary.BigEndian.Uint64(data[len(batchBegins):])
		if end > uint64(len(data)) {
			return
		}
		var batch raftpb.MessageBatch
		f.must(batch.Unmarshal(data[batchHeaderBytes:end]), "decode a Raft message")
		for _, m := range batch.Requests {
			f.must(f.checkMessage(from, m), "Raft")
		}
		data = data[end:]
	}
}

func (f *fleet) checkMessage(from *machine.Machine, m raftpb.Message) error {
	r := check.Replica{Shard: m.ShardID, ID: m.From}
	switch {
	case m.Type == raftpb.Replicate || m.Type == raftpb.Heartbeat:
		first, err := f.raft.Leads(r, m.Term)
		if first {
			f.count("total: leaders")
			f.leaders[m.ShardID] = append(f.leaders[m.ShardID], from.Name)
			f.say(from.Name, "leads shard %d in term %d", m.ShardID, m.Term)
		}
		f.reportChanges(from, m)
		return err
	case m.Type == raftpb.RequestVote:
		return f.raft.Promised(r, check.Saved{Term: m.Term, Vote: m.From})
	case m.Type == raftpb.RequestVoteResp && !m.Reject:
		return f.raft.Promised(r, check.Saved{Term: m.Term, Vote: m.To})
	case m.Type == raftpb.ReplicateResp && !m.Reject:
		return f.raft.Promised(r, check.Saved{Term: m.Term, LastIndex: m.LogIndex})
	}
	return nil
}

// memberChange is an entry that changes a shard's membership.
type memberChange struct {
	raftpb.ConfigChange
	leader string
	shard  uint64
}

func (f *fleet) reportChanges(from *machine.Machine, m raftpb.Message) {
	for _, e := range m.Entries {
		if e.Type == raftpb.ConfigChangeEntry && f.onChange != nil {
			c := memberChange{leader: from.Name, shard: m.ShardID}
			f.must(c.Unmarshal(e.Cmd), "decode a change of a membership")
			f.onChange(c)
		}
	}
}

// readLog returns what a host's log holds. It is empty if the log cannot be read, which the host's next start judges.
func (h *host) readLog() (report wal.Report) {
	h.Inspect(func() { report, _ = wal.Stats(h.dataDir() + "/wal") })
	return report
}

// checkPromises reads the log of a host that has lost power.
func (f *fleet) checkPromises(h *host) {
	for _, r := range h.readLog().Replicas {
		if !r.Removed && h != f.wrongLog {
			saved := check.Saved{Term: r.Term, Vote: r.Vote, LastIndex: max(r.Last, r.SnapshotIndex)}
			f.must(f.raft.Recovered(check.Replica{Shard: r.ShardID, ID: r.ReplicaID}, saved), "G1")
			f.count("total: logs of replicas checked after a power loss")
		}
	}
}
