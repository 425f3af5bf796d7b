package host

import (
	"errors"
	"fmt"

	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/tierq/tierq/wal"
)

// errStockLog refuses listings and switches on a host that runs one of the logs for comparison.
var errStockLog = errors.New("fetching a state needs the host's own kind of Raft log")

// anchoredLog is a replica's Raft log as a switch sees it. Its methods may write only while the engine has let go of
// the replica.
type anchoredLog struct {
	log *wal.Log
	key replicaKey
}

// logFit is how a log stands to an anchor.
type logFit int

const (
	logCovers  logFit = iota // the newest snapshot record is at or above the anchor
	logMatches               // the log has the anchor's entry, so the entries behind it may be committed
	logLacks                 // the log ends before the anchor, or has an entry of another term there
)

// fit compares the log with an anchor, by the rule of Raft's InstallSnapshot.
func (l anchoredLog) fit(a anchor) (logFit, error) {
	marks, _ := l.log.Marks(l.key.Shard, l.key.Replica)
	if marks.SnapshotIndex >= a.index {
		return logCovers, nil
	}
	list, _, err := l.log.IterateEntries(nil, 0, l.key.Shard, l.key.Replica, a.index, a.index+1, 1)
	switch {
	case err != nil:
		return 0, err
	case len(list) == 1 && list[0].Term == a.term:
		return logMatches, nil
	case marks.Commit >= a.index:
		return 0, fmt.Errorf("the committed entry %d is not of the anchor's term %d", a.index, a.term)
	}
	return logLacks, nil
}

// update returns the replica's term, vote and commit index. A term below the anchor's is raised, as by any message of
// that term: the replica cannot have voted in the new term.
func (l anchoredLog) update(a anchor) (raftpb.Update, error) {
	saved, err := l.log.ReadRaftState(l.key.Shard, l.key.Replica, 0)
	if err != nil && !errors.Is(err, raftio.ErrNoSavedLog) {
		return raftpb.Update{}, err
	}
	u := raftpb.Update{ShardID: l.key.Shard, ReplicaID: l.key.Replica, State: saved.State}
	if u.Term < a.term {
		u.Term, u.Vote = a.term, 0
	}
	return u, nil
}

// saveTerm makes sure that the log has a term before the store has a state. The engine takes a replica without a term
// for new, and panics if its state is not empty. So even a start that does not read the mark is safe.
func (l anchoredLog) saveTerm(a anchor) error {
	u, err := l.update(a)
	if err != nil {
		return err
	}
	return l.log.SaveRaftState([]raftpb.Update{u}, 0)
}

// saveRecord saves the anchor as the newest snapshot record, durably. The anchor's state must be durable. A second call
// changes nothing.
func (l anchoredLog) saveRecord(a anchor) error {
	fit, err := l.fit(a)
	if err != nil || fit == logCovers {
		return err
	}
	u, err := l.update(a)
	if err != nil {
		return err
	}
	u.Commit = max(u.Commit, a.index)
	save := func() error { return l.log.SaveRaftState([]raftpb.Update{u}, 0) }
	if fit == logLacks {
		u.Snapshot = a.record()
		return save() // drops every entry
	}
	if err := save(); err != nil {
		return err
	}
	u.Snapshot = a.record()
	return l.log.SaveSnapshots([]raftpb.Update{u}) // drops no entry
}
