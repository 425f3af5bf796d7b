package lifecycle

import (
	"errors"
	"fmt"

	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/wal"
)

// FirstLog returns the committed entries with which a full replica of a new shard of two full replicas and a witness
// begins. The first two are dragonboat's own bootstrap entries, which name the full replicas. The third adds the
// witness. Dragonboat cannot make that entry itself, and without it the first election would need both full replicas.
//
// The result is nil for any other shard, and never changes for a placement. It is part of the format.
func FirstLog(p catalog.Placement) []raftpb.Entry {
	births := []catalog.Birth{catalog.BirthInitial, catalog.BirthInitial, catalog.BirthWitness}
	if p.Shard == catalog.ShardID || len(p.Replicas) < len(births) {
		return nil
	}
	var entries []raftpb.Entry
	for i, birth := range births {
		r := p.Replicas[i]
		if r.Birth != birth {
			return nil
		}
		add := raftpb.ConfigChange{
			Type: raftpb.AddNode, ReplicaID: uint64(r.ID), Address: engine.Target(r.HostID), Initialize: true,
		}
		if birth == catalog.BirthWitness {
			add.Type = raftpb.AddWitness
		}
		entries = append(entries, raftpb.Entry{
			Type: raftpb.ConfigChangeEntry, Term: engine.BootstrapTerm, Index: uint64(i + 1),
			Cmd: raftpb.MustMarshal(&add),
		})
	}
	return entries
}

// saveFirstLog writes FirstLog for one of a shard's initial replicas. It does nothing if the replica has saved
// anything, because the replica may have voted then. The engine must not be running the replica. The argument log is
// nil if the host uses one of dragonboat's own logs. Nothing is written then, and the first leader adds the witness.
func saveFirstLog(log *wal.Log, p catalog.Placement, r catalog.Replica) error {
	entries := FirstLog(p)
	if log == nil || r.Birth != catalog.BirthInitial || entries == nil {
		return nil
	}
	_, err := log.ReadRaftState(p.Shard, uint64(r.ID), 0)
	if errors.Is(err, raftio.ErrNoSavedLog) {
		err = log.SaveRaftState([]raftpb.Update{{
			ShardID: p.Shard, ReplicaID: uint64(r.ID), EntriesToSave: entries,
			State: raftpb.State{Term: engine.BootstrapTerm, Commit: uint64(len(entries))},
		}}, 0)
	}
	if err != nil {
		return fmt.Errorf("save the first log of shard %d: %w", p.Shard, err)
	}
	return nil
}
