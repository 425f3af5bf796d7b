package catalog

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

var goldenMessageMove = MessageMove{
	QueueID: 4, ID: 9, StartedMs: 12, Addresses: []uint64{13}, Ends: []uint64{0, 14},
	MessageMoveProgress: MessageMoveProgress{Step: 3, State: TaskRunning, Counted: true, Total: 10, Moved: 1,
		Batch: MessageBatch{1, 2, []queue.AddressRange{{First: 5, Last: 7}}}, Code: code.QueueFull, Problem: "full"},
	MessageMoveSpec: MessageMoveSpec{Group: "g", OnePartition: 2, Query: "\x0a\x01k", ToQueue: "new", ToQueueID: 6,
		ToGroup: "h", KeepDead: true, Rate: 11},
}

func formerRedrive() Redrive {
	r := goldenRedrive
	r.ID, r.Former = 10, FormerOwner{"old", "f"}
	return r
}

func goldenMessageMoves(v *View) *View {
	d := v.d.fork()
	d.level, d.messageMoves = LevelMessageMoves, tableOf(map[uint64][]MessageMove{4: {goldenMessageMove}})
	d.redrives = tableOf(map[uint64][]Redrive{4: {formerRedrive(), goldenRedrive}})
	return &View{d: d}
}

func TestLifeOfAMessageMove(t *testing.T) {
	s := withLabels(t)
	q := apply(t, s, creation(1, "", "q", 1), code.OK).Queue.ID
	start := func(id uint64, group string, want code.Code) {
		t.Helper()
		m := goldenMessageMove
		m.QueueID, m.ID, m.Group = q, id, group
		apply(t, s, &StartMessageMove{m}, want)
	}
	report := func(id, step uint64, state TaskState, batch queue.Address, want code.Code) {
		t.Helper()
		p := MessageMoveProgress{Step: step, State: state}
		if batch > 0 {
			p.Batch.Ranges = []queue.AddressRange{{First: 1, Last: batch}}
		}
		apply(t, s, &ReportMessageMove{q, id, p}, want)
	}
	is := func(id uint64, state TaskState, batch uint64) {
		t.Helper()
		read, err := DecodeView(EncodeView(s.Seal()))
		require.NoError(t, err)
		require.Equal(t, s.Seal().MessageMoves(q), read.MessageMoves(q))
		m, _ := read.MessageMove(q, id)
		require.Equal(t, []any{state, batch, state.Active()}, []any{m.State, m.Batch.Len(), m.Query != ""})
	}
	apply(t, s, &RaiseLevel{LevelKeep}, code.OK)
	start(1, "g", code.InvalidArgument) // below the level
	apply(t, s, &RaiseLevel{LevelMessageMoves}, code.OK)
	start(1, "g", code.OK)
	is(1, TaskRunning, 0)
	start(2, "g", code.MutationFenced)

	report(1, 1, TaskRunning, MaxMoveBatch+1, code.InvalidArgument)
	report(1, 1, TaskRunning, 5, code.OK)
	report(1, 1, TaskRunning, 6, code.MutationFenced) // of a driver that has been replaced
	start(1, "g", code.OK)
	is(1, TaskRunning, 5)
	apply(t, s, &CancelMessageMove{q, 1}, code.OK)
	report(1, 2, TaskRunning, 7, code.MutationFenced)
	is(1, TaskCancelling, 5)
	report(1, 2, TaskCancelled, 0, code.OK)
	report(1, 3, TaskRunning, 0, code.MutationFenced)
	apply(t, s, &CancelMessageMove{q, 1}, code.OK)
	is(1, TaskCancelled, 0)

	for id := range uint64(KeptRedrives + 5) {
		start(10+id, "g", code.OK)
		report(10+id, 1, TaskCompleted, 0, code.OK)
	}
	require.Len(t, s.Seal().MessageMoves(q), KeptRedrives+1)
	for id := range uint64(MaxActiveTasks) {
		start(100+id, fmt.Sprint("g", id), code.OK)
	}
	start(1000, "g", code.LimitReached)
	apply(t, s, &DeleteQueue{OperationID: 2, Name: "q", ExpectedID: q}, code.OK)
	require.Empty(t, s.Seal().ActiveMessageMoves())
}

func TestRedriveForAFormerOwner(t *testing.T) {
	s := withLabels(t)
	q := apply(t, s, creation(1, "", "q", 1), code.OK).Queue.ID
	former := redriveOf(q, 1)
	former.Redrive.Former = FormerOwner{"old", "f"}
	apply(t, s, &RaiseLevel{LevelKeep}, code.OK)
	apply(t, s, former, code.InvalidArgument)
	apply(t, s, &RaiseLevel{LevelMessageMoves}, code.OK)
	apply(t, s, former, code.OK)
	apply(t, s, redriveOf(q, 2), code.OK)
	read, err := DecodeView(EncodeView(s.Seal()))
	require.NoError(t, err)
	require.Equal(t, s.Seal().Redrives(q), read.Redrives(q))
	require.Equal(t, former.Redrive.Former, read.Redrives(q)[1].Former)
}
