// Package movetask moves the messages of a dead-letter queue to other queues, as SQS's move tasks do. It also runs
// redrives: the tasks that give one group its dead letters again (service.go, redrive.go). Message moves take
// a group's messages to another queue or group (service_messagemove.go, messagemove.go).
//
// A task is a record of the catalog. Any full host starts, cancels and lists tasks, and the host that leads the catalog
// drives them (DESIGN.md). The package does not know which queues SQS allows as source or destination.
package movetask

import (
	"context"
	"errors"
	"math/rand/v2"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/node/api"
	"github.com/tierq/tierq/node/internal/fleet"
	"github.com/tierq/tierq/queue"
	"github.com/tierq/tierq/queue/code"
)

// Status is how far a task is, in the words of SQS.
type Status string

// A task begins as Running. Completed, Cancelled and Failed are final.
const (
	Running    Status = "RUNNING"
	Completed  Status = "COMPLETED"
	Cancelling Status = "CANCELLING"
	Cancelled  Status = "CANCELLED"
	Failed     Status = "FAILED"
)

var statuses = map[catalog.TaskState]Status{
	catalog.TaskRunning: Running, catalog.TaskCancelling: Cancelling,
	catalog.TaskCompleted: Completed, catalog.TaskCancelled: Cancelled, catalog.TaskFailed: Failed,
}

// The values of Task.Failure. A message that its destination can never take gives the name of that refusal, such as
// TOO_LARGE.
const (
	FailureNoDestination = "AWS.SimpleQueueService.NonExistentQueue"
	FailureNoSource      = "CouldNotDetermineMessageSource"
	FailureNotPermitted  = "AccessDenied"
	FailureTimeLimit     = "TaskTimeLimitExceeded"
)

// The refusals that a front tells apart. Other errors are those of the API.
var (
	ErrRunning     = errors.New("the source has an active move task")
	ErrTooMany     = errors.New("the tenant has too many active move tasks")
	ErrUnknownTask = errors.New("the source has no such running move task")
)

// Task is a move task as a caller sees it.
type Task struct {
	ID uint64 // random, and not 0
	// Source and Destination are names of queues. Without a destination each message returns to its own source.
	Source, Destination string
	Rate                uint32 // messages a second; 0: none was given, so catalog.MaxTaskRate
	Status              Status
	Moved, ToMove       uint64
	Failure             string
	StartedUnixMs       uint64

	grants api.Grants
}

// Catalog is the part of a Raft host that tasks need beside a fleet.Member.
type Catalog interface {
	ReadCatalog(ctx context.Context) (*catalog.View, error)
}

// Carrier applies, in a shard on any host, an Enqueue of one publish of letters or a Retention that only removes. It
// sets the stamp. A result has the code OK, and that of an Enqueue has one publish.
type Carrier func(ctx context.Context, shard uint64, c queue.Command) (queue.Result, error)

// Options are what Tasks works with. All are required.
type Options struct {
	Member   *fleet.Member
	Catalog  Catalog
	Services api.Services
	Carry    Carrier
	// Admit holds the messages of a move task to the quotas of their tenant.
	Admit func(ctx context.Context, messages int) error
	// Now is the host's wall clock, which fails while the fleet refuses it.
	Now func() (queue.Stamp, error)
	// OnFailure hears of each error that delays a task.
	OnFailure func(ctx context.Context, source string, err error)
}

// Tasks starts, cancels and lists move tasks, and drives them while this host leads the catalog. It is safe for
// concurrent use.
type Tasks struct {
	o    Options
	stop context.CancelFunc
	done chan struct{}
}

// Open begins to drive. The caller must call Close.
func Open(o Options) *Tasks {
	ctx, stop := context.WithCancel(context.Background())
	t := &Tasks{o: o, stop: stop, done: make(chan struct{})}
	go func() {
		defer close(t.done)
		(&driver{Options: o, slots: make(chan struct{}, parallelSteps)}).drive(ctx)
	}()
	return t
}

// Close ends the driving, and waits for that. The catalog's next leader goes on. Close may be called twice.
func (t *Tasks) Close() {
	t.stop()
	<-t.done
}

// Start begins to move the messages that source holds now. It returns ErrRunning if source has an active task, and
// ErrTooMany if the tenant has catalog.MaxActiveTasks. A destination that does not exist makes the task fail.
func (t *Tasks) Start(ctx context.Context, source catalog.Queue, destination string, rate uint32) (Task, error) {
	v, err := t.read(ctx, source)
	if err != nil {
		return Task{}, err
	}
	now, err := t.o.Now()
	if err != nil {
		return Task{}, err
	}
	source, _ = v.QueueByID(source.ID)
	record := catalog.Task{
		TaskProgress: catalog.TaskProgress{SourceID: source.ID, ID: rand.Uint64() | 1, State: catalog.TaskRunning},
		Destination:  destination, Rate: rate, StartedMs: uint64(now), Grants: string(api.RightsOf(ctx).Grants),
	}
	if err := (sourceQueue{t.o.Services, source}).measure(fleet.AsOwner(ctx, v, source), &record); err != nil {
		return Task{}, err
	}
	switch res, err := t.o.Member.Change(ctx, &catalog.StartTask{Task: record}); {
	case res.Code == code.MutationFenced:
		return Task{}, ErrRunning
	case res.Code == code.LimitReached:
		return Task{}, ErrTooMany
	case err != nil:
		return Task{}, err
	}
	return describe(source, record), nil
}

// Cancel asks a running task to end, and takes nothing back. It returns ErrUnknownTask for any other id.
func (t *Tasks) Cancel(ctx context.Context, source catalog.Queue, id uint64) (Task, error) {
	tasks, err := t.List(ctx, source)
	if err != nil {
		return Task{}, err
	}
	if len(tasks) == 0 || tasks[0].ID != id || tasks[0].Status != Running {
		return Task{}, ErrUnknownTask
	}
	if tasks[0].grants != api.RightsOf(ctx).Grants { // Only an admin of the source ends the task of somebody else.
		if err := api.Permit(ctx, "source", api.RoleAdmin, source.Name); err != nil {
			return Task{}, err
		}
	}
	switch res, err := t.o.Member.Change(ctx, &catalog.CancelTask{SourceID: source.ID, ID: id}); {
	case res.Code == code.Skipped:
		return Task{}, ErrUnknownTask
	case err != nil:
		return Task{}, err
	}
	tasks[0].Status = Cancelling
	return tasks[0], nil
}

// List returns the last catalog.KeptTasks tasks of source, newest first. The read is linearizable.
func (t *Tasks) List(ctx context.Context, source catalog.Queue) ([]Task, error) {
	v, err := t.read(ctx, source)
	if err != nil {
		return nil, err
	}
	var out []Task
	for _, record := range v.Tasks(source.ID) {
		out = append(out, describe(source, record))
	}
	return out, nil
}

// read returns a fresh catalog that has the source.
func (t *Tasks) read(ctx context.Context, source catalog.Queue) (*catalog.View, error) {
	v, err := t.o.Catalog.ReadCatalog(ctx)
	if err != nil {
		return nil, err
	}
	if _, ok := v.QueueByID(source.ID); !ok {
		return nil, fleet.UnknownQueue(ctx, v, source.Name)
	}
	return v, nil
}

func describe(source catalog.Queue, t catalog.Task) Task {
	return Task{
		ID: t.ID, Source: source.Name, Destination: t.Destination, Rate: t.Rate, Status: statuses[t.State],
		Moved: t.Moved, ToMove: t.ToMove, Failure: t.Failure, StartedUnixMs: t.StartedMs, grants: api.Grants(t.Grants),
	}
}
