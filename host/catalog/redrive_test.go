package catalog

import (
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/code"
)

var goldenRedrive = Redrive{
	RedriveProgress: RedriveProgress{QueueID: 4, ID: 9, State: TaskRunning, Counted: true, Matched: 10, Redriven: 1,
		Skipped: 2, Part: 3, From: 5, Code: code.QueueFull, Problem: "full"},
	RedriveSpec: RedriveSpec{Group: "g", DeadLetterQueue: "dead", DeadLetterQueueID: 6, OnePartition: 2,
		ReasonPrefix: "why", OlderMs: 7, Limit: 8, Rate: 11},
	StartedMs: 12, Addresses: []uint64{13}, Ends: []uint64{0, 14}, MovedEnds: []uint64{15, 16},
}

func goldenRedrives(v *View) *View {
	d := v.d.fork()
	d.level, d.redrives = LevelRedrives, tableOf(map[uint64][]Redrive{4: {goldenRedrive}})
	return &View{d: d}
}

func redriveOf(queue, id uint64) *StartRedrive {
	return &StartRedrive{Redrive{
		RedriveProgress: RedriveProgress{QueueID: queue, ID: id, State: TaskRunning}, Ends: []uint64{7},
	}}
}

func redriveAt(queue, id uint64, state TaskState, n uint64) *ReportRedrives {
	return &ReportRedrives{[]RedriveProgress{{QueueID: queue, ID: id, State: state, Redriven: n, From: n}}}
}

func TestLifeOfARedrive(t *testing.T) {
	s := withLabels(t)
	q := apply(t, s, creation(1, "", "q", 1), code.OK).Queue.ID
	is := func(id uint64, state TaskState, redriven uint64) {
		t.Helper()
		read, err := DecodeView(EncodeView(s.Seal()))
		require.NoError(t, err)
		require.Equal(t, s.Seal().Redrives(q), read.Redrives(q))
		r, _ := read.Redrive(q, id)
		require.Equal(t, []any{state, redriven, state.Active()}, []any{r.State, r.Redriven, len(r.Ends) > 0})
	}
	apply(t, s, redriveOf(q, 1), code.InvalidArgument) // below the level
	apply(t, s, &RaiseLevel{LevelRedrives}, code.OK)
	apply(t, s, redriveOf(q+1, 1), code.UnknownQueue)
	apply(t, s, redriveOf(q, 1), code.OK)
	apply(t, s, redriveOf(q, 2), code.OK)
	require.Empty(t, s.Seal().Tasks(q), "SQS lists no redrive")

	apply(t, s, redriveAt(q, 2, TaskRunning, 5), code.OK)
	apply(t, s, redriveAt(q, 2, TaskRunning, 4), code.OK) // a late copy
	apply(t, s, redriveOf(q, 2), code.OK)                 // another
	is(2, TaskRunning, 5)
	apply(t, s, redriveAt(q, 2, TaskCancelling, 0), code.OK)
	apply(t, s, redriveAt(q, 2, TaskRunning, 6), code.OK)
	is(2, TaskCancelling, 6)
	apply(t, s, redriveAt(q, 2, TaskCompleted, 7), code.OK)
	apply(t, s, redriveAt(q, 2, TaskCancelling, 0), code.OK)
	is(2, TaskCancelled, 7)

	for id := range uint64(KeptRedrives + 5) {
		apply(t, s, redriveOf(q, 10+id), code.OK)
		apply(t, s, redriveAt(q, 10+id, TaskCompleted, 1), code.OK)
	}
	require.Len(t, s.Seal().Redrives(q), KeptRedrives+2)
	is(1, TaskRunning, 0)
	for id := range uint64(MaxActiveTasks - 1) {
		apply(t, s, redriveOf(q, 100+id), code.OK)
	}
	apply(t, s, redriveOf(q, 1000), code.LimitReached)
	apply(t, s, &DeleteQueue{OperationID: 2, Name: "q", ExpectedID: q}, code.OK)
	require.Empty(t, s.Seal().ActiveRedrives())
}
