package engine

import (
	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/tierq/tierq/queue"
)

// OnOpened records a full replica's state, which the engine has just opened. No entry is applied before this call.
func (e *Engine) OnOpened(run *Replica, m *queue.QueueStateMachine) {
	meta := m.Meta()
	e.ObserveClock(run, meta.Clock)
	run.applied.Store(uint64(meta.Applied))
	run.opened.Store(uint64(meta.Applied))
	run.state.open(m)
}

// OnApplied records the index that a full replica's state has reached, by an apply or by the install of a snapshot. It
// frees the memory that AdmitEntries has reserved up to that index.
func (e *Engine) OnApplied(run *Replica, index queue.Index) {
	run.applied.Store(uint64(index))
	e.backlogs.Applied(&run.backlog, uint64(index))
	run.idle.applied.Store(int64(e.Tasks.Uptime()))
}

// ObserveClock records the replicated clock that a replica has applied. Engine.Time counts the shard's time on from
// that value.
func (e *Engine) ObserveClock(run *Replica, applied queue.Stamp) {
	run.clock.Observe(applied, e.Clock.Boot())
}

// AdmitEntries reserves memory for the entries of a Replicate message until the follower has applied them. It returns
// false if the follower must apply more first. All followers of the host share one budget.
func (e *Engine) AdmitEntries(run *Replica, m *raftpb.Message) bool {
	committed := func() uint64 {
		// The commit index is 0 if the host uses one of dragonboat's own logs, which do not tell it.
		marks, _ := e.LogMarks(run.Shard)
		return marks.Commit
	}
	return e.backlogs.Admit(&run.backlog, m, run.applied.Load, committed)
}

// BeginTerm tells the followers' memory budget (see AdmitEntries) that a replica has entered a new term. The budget
// needs to know, because the new leader may replace uncommitted entries for which memory is reserved.
func (e *Engine) BeginTerm(run *Replica, term uint64) { e.backlogs.BeginTerm(&run.backlog, term) }

// ReplicationBytes returns the memory that AdmitEntries has reserved for all followers.
func (e *Engine) ReplicationBytes() int { return e.backlogs.Used() }
