package catalog

import (
	"cmp"
	"slices"

	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// Bounds of move tasks. Part of the catalog's behaviour at LevelLabels.
const (
	// MaxActiveTasks bounds the tasks of one tenant that have not ended.
	MaxActiveTasks = 100
	// KeptTasks is how many tasks a source queue remembers.
	KeptTasks = 10
	// MaxTaskRate is the most messages that a task moves in a second.
	MaxTaskRate = 500
)

// TaskState is how far a move task is. Part of the format; do not renumber.
type TaskState uint8

// A task begins as TaskRunning, and the last three states are final.
const (
	TaskRunning    TaskState = 1
	TaskCancelling TaskState = 2
	TaskCompleted  TaskState = 3
	TaskCancelled  TaskState = 4
	TaskFailed     TaskState = 5
)

// Active says whether a task in this state has not ended.
func (s TaskState) Active() bool { return s <= TaskCancelling }

// TaskProgress is the part of a move task that changes.
type TaskProgress struct {
	SourceID, ID uint64 // the queue, and the task's random id
	State        TaskState
	Moved        uint64
	// Acked is the count of acks of the source's group when Moved was counted. The next driver counts on from there.
	Acked   uint64
	Failure string // with TaskFailed; at most queue.MaxNameBytes
}

// Task moves the messages of a source queue to other queues of the same tenant.
type Task struct {
	TaskProgress
	Destination string // "": each message's own source
	Rate        uint32 // messages a second; 0: MaxTaskRate
	ToMove      uint64
	StartedMs   uint64
	// Ends are the source's last addresses at the start, by partition. A task that has ended has none.
	Ends []uint64
	// Grants are those of the token that started the task, and need LevelGrants. A task that has ended has none.
	Grants string
}

// StartTask records a task as running, and forgets the source's oldest task beyond KeptTasks. The same again is OK.
// It is refused with MutationFenced if the source has an active task, and with LimitReached beyond MaxActiveTasks.
type StartTask struct{ Task Task }

// CancelTask asks a running task to end. The same again is OK; any other task is refused with Skipped.
type CancelTask struct{ SourceID, ID uint64 }

// ReportTasks records progress, which never goes back, and ends each task whose reported state is final. A cancelling
// task always ends as cancelled. Reports of tasks that are not active change nothing.
type ReportTasks struct{ Reports []TaskProgress }

func (s *State) startTask(c *StartTask) (bool, *refusal) {
	t := c.Task
	source, exists := s.d.queueByID(t.SourceID)
	have := s.d.tasks.at(t.SourceID)
	switch {
	case s.d.level < LevelLabels:
		return false, needsLevel("move tasks")
	case !exists:
		return false, refuse(code.UnknownQueue, "queue %d does not exist", t.SourceID)
	case slices.ContainsFunc(have, func(o Task) bool { return o.ID == t.ID }):
		return false, nil
	case len(have) > 0 && have[0].State.Active():
		return false, refuse(code.MutationFenced, "queue %s has an active move task: wait, or cancel it", source.Name)
	}
	if refused := cmp.Or(t.checkNew(), s.d.checkTerms(AccessToken{Grants: t.Grants}),
		s.d.taskRoom(source.Tenant)); refused != nil {
		return false, refused
	}
	t.Ends = slices.Clone(t.Ends)
	s.d.tasks.Set(t.SourceID, slices.Concat([]Task{t}, have[:min(len(have), KeptTasks-1)]))
	return true, nil
}

func (t Task) checkNew() *refusal {
	switch {
	case t.ID == 0 || t.State != TaskRunning || t.Failure != "" || len(t.Ends) > MaxPartitions:
		return refuse(code.InvalidArgument, "a new move task needs an id, runs, and has one end for each partition")
	case t.Rate > MaxTaskRate:
		return refuse(code.InvalidArgument, "rate: %d, at most %d messages a second are allowed", t.Rate, MaxTaskRate)
	case t.Destination != "" && !queue.ValidName(t.Destination):
		return refuse(code.InvalidName, "destination: %q: %s", clip(t.Destination), code.InvalidName.Info().Text)
	}
	return nil
}

func (d *data) taskRoom(tenant string) *refusal {
	active := 0
	for id, tasks := range d.tasks.Scan {
		if q, _ := d.queueByID(id); q.Tenant == tenant && tasks[0].State.Active() {
			active++
		}
	}
	if active >= MaxActiveTasks {
		return refuse(code.LimitReached, "tenant %s has %d active move tasks: wait, or cancel one", tenant, active)
	}
	return nil
}

// newestTask returns a source's newest task if that has the id. No other task can be active.
func (d *data) newestTask(sourceID, id uint64) (Task, bool) {
	if tasks := d.tasks.at(sourceID); len(tasks) > 0 && tasks[0].ID == id {
		return tasks[0], true
	}
	return Task{}, false
}

func (d *data) replaceNewestTask(t Task) {
	d.tasks.Set(t.SourceID, slices.Concat([]Task{t}, d.tasks.at(t.SourceID)[1:]))
}

func (s *State) cancelTask(c *CancelTask) (bool, *refusal) {
	switch t, _ := s.d.newestTask(c.SourceID, c.ID); t.State {
	case TaskCancelling, TaskCancelled:
		return false, nil
	case TaskRunning:
		t.State = TaskCancelling
		s.d.replaceNewestTask(t)
		return true, nil
	}
	return false, refuse(code.Skipped, "queue %d has no running move task %d", c.SourceID, c.ID)
}

func (s *State) reportTasks(c *ReportTasks) (changed bool, _ *refusal) {
	for _, report := range c.Reports {
		t, ok := s.d.newestTask(report.SourceID, report.ID)
		if !ok || !t.State.Active() {
			continue
		}
		if next := t.after(report); next.TaskProgress != t.TaskProgress {
			s.d.replaceNewestTask(next)
			changed = true
		}
	}
	return changed, nil
}

// after returns an active task with a report applied.
func (t Task) after(report TaskProgress) Task {
	if report.Moved > t.Moved {
		t.Moved, t.Acked = report.Moved, report.Acked
	}
	switch {
	case report.State.Active():
		return t
	case t.State == TaskCancelling:
		t.State = TaskCancelled
	default:
		t.State, t.Failure = report.State, clip(report.Failure)
	}
	t.Ends, t.Grants = nil, ""
	return t
}

// Tasks returns the move tasks of a source queue, newest first.
func (v *View) Tasks(sourceID uint64) []Task { return v.d.tasks.at(sourceID) }

// ActiveTasks returns the move tasks that have not ended, by source queue.
func (v *View) ActiveTasks() (active []Task) {
	for _, tasks := range v.d.tasks.Scan {
		if t := tasks[0]; t.State.Active() {
			active = append(active, t)
		}
	}
	return active
}
