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

// FirstLog returns the committed entries with which a full replica of a new 2 + 1 shard begins: the engine's own two,
// which name the full replicas, and a third that adds the witness. The engine cannot make the third, and would need
// both full replicas for the first election. The result is nil for any other shard, and never changes for a placement.
// Part of the format. host/internal/election/DESIGN.md#new-shards has the argument for its safety.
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
			Type: raftpb.ConfigChangeEntry, Term: engine.BootstrapTerm, Index: uint64(i + 1), Cmd: raftpb.MustMarshal(&add),
		})
	}
	return entries
}

// saveFirstLog gives an initial replica its first log, unless the replica has saved anything: it may have voted then.
// The engine must not run the replica. With one of the logs for comparison, the first leader adds the witness.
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
