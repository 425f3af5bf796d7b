package catalog

import (
	"fmt"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/queue/code"
)

var (
	goldenTask = Task{
		TaskProgress: TaskProgress{SourceID: 4, ID: 9, State: TaskRunning, Moved: 1, Acked: 2},
		Destination:  "to", Rate: 3, ToMove: 5, StartedMs: 6, Ends: []uint64{7, 8},
	}
	failedTask = Task{TaskProgress: TaskProgress{SourceID: 4, ID: 3, State: TaskFailed, Failure: "why"}}
)

func goldenTasks(v *View) *View {
	d := v.d.fork()
	d.level, d.tasks = LevelLabels, tableOf(map[uint64][]Task{4: {goldenTask, failedTask}})
	return &View{d: d}
}

func startOf(source, id uint64) *StartTask {
	return &StartTask{Task{TaskProgress: TaskProgress{SourceID: source, ID: id, State: TaskRunning}, Ends: []uint64{7}}}
}

func reportOf(source, id uint64, state TaskState, moved uint64) *ReportTasks {
	return &ReportTasks{[]TaskProgress{{SourceID: source, ID: id, State: state, Moved: moved}}}
}

func TestLifeOfATask(t *testing.T) {
	s := withTenants(t, true)
	q := apply(t, s, creation(1, "", "q", 1), code.OK).Queue.ID
	is := func(state TaskState, moved uint64) {
		t.Helper()
		read, err := DecodeView(EncodeView(s.Seal()))
		require.NoError(t, err)
		require.Equal(t, s.Seal().Tasks(q), read.Tasks(q))
		require.Equal(t, state, read.Tasks(q)[0].State)
		require.Equal(t, moved, read.Tasks(q)[0].Moved)
		require.Equal(t, state.Active(), len(read.ActiveTasks()) == 1)
	}
	apply(t, s, startOf(q, 1), code.InvalidArgument) // below the level
	apply(t, s, &RaiseLevel{LevelLabels}, code.OK)
	apply(t, s, startOf(q+1, 1), code.UnknownQueue)
	fast := startOf(q, 1)
	fast.Task.Rate = MaxTaskRate + 1
	apply(t, s, fast, code.InvalidArgument)

	apply(t, s, startOf(q, 1), code.OK)
	apply(t, s, startOf(q, 2), code.MutationFenced)
	apply(t, s, reportOf(q, 1, TaskRunning, 5), code.OK)
	apply(t, s, reportOf(q, 1, TaskRunning, 4), code.OK) // a late copy
	apply(t, s, startOf(q, 1), code.OK)                  // another
	is(TaskRunning, 5)
	apply(t, s, &CancelTask{q, 2}, code.Skipped)
	apply(t, s, &CancelTask{q, 1}, code.OK)
	apply(t, s, reportOf(q, 1, TaskRunning, 6), code.OK)
	is(TaskCancelling, 6)
	apply(t, s, reportOf(q, 1, TaskCompleted, 7), code.OK)
	apply(t, s, reportOf(q, 1, TaskFailed, 8), code.OK)
	is(TaskCancelled, 7)

	for id := uint64(2); id <= KeptTasks+1; id++ {
		apply(t, s, startOf(q, id), code.OK)
		apply(t, s, reportOf(q, id, TaskCompleted, id), code.OK)
	}
	is(TaskCompleted, KeptTasks+1)
	apply(t, s, &CancelTask{q, KeptTasks + 1}, code.Skipped)
	require.Len(t, s.Seal().Tasks(q), KeptTasks)
	apply(t, s, &DeleteQueue{OperationID: 2, Name: "q", ExpectedID: q}, code.OK)
	require.Empty(t, s.Seal().Tasks(q))
}

func TestActiveTasksAreBoundedForEachTenant(t *testing.T) {
	s := withLabels(t, Tenant{Name: "a"})
	start := func(n uint64, tenant string, want code.Code) {
		apply(t, s, startOf(apply(t, s, creation(n, tenant, fmt.Sprint("q", n), 1), code.OK).Queue.ID, 1), want)
	}
	for n := range uint64(MaxActiveTasks) {
		start(n+1, "a", code.OK)
	}
	start(1001, "a", code.LimitReached)
	start(1002, "", code.OK)
	apply(t, s, reportOf(1, 1, TaskFailed, 0), code.OK)
	start(1003, "a", code.OK)
}
