package backup

import (
	"context"
	"crypto/sha256"
	"encoding/binary"
	"fmt"
	"time"

	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// stallTimeout is how long a restore waits for a move that reports a problem and makes no progress.
const stallTimeout = time.Minute

// liveTarget is a Target that can also work with live queues; *client.Client is one.
type liveTarget interface {
	Target
	Aborter
	DescribeQueue(ctx context.Context, name string) (*tierqv1.Queue, error)
	Preview(ctx context.Context, r *tierqv1.PreviewRequest) (*tierqv1.PreviewResponse, error)
	DeleteQueue(ctx context.Context, name string) error
	SetLabels(ctx context.Context, queue string, labels map[string]string, version uint64) (*tierqv1.Queue, error)
	CreateGroup(ctx context.Context, r *tierqv1.CreateGroupRequest) (*tierqv1.Group, error)
	PauseGroup(ctx context.Context, queue, name string) (*tierqv1.Group, error)
	ResumeGroup(ctx context.Context, queue, name string) (*tierqv1.Group, error)
	ListSchedules(ctx context.Context, queue string) ([]*tierqv1.Schedule, error)
	PutSchedule(ctx context.Context, r *tierqv1.PutScheduleRequest) (*tierqv1.PutScheduleResponse, error)
	StartMessageMove(ctx context.Context, r *tierqv1.StartMessageMoveRequest) (*tierqv1.MessageMove, error)
	AwaitMessageMove(ctx context.Context, queue string, id uint64,
		seen func(*tierqv1.MessageMove) error) (*tierqv1.MessageMove, error)
}

// addition brings the saved messages of a job into a live queue. The live queue is never deleted or replaced, so its
// producers and consumers notice nothing. Each step may be repeated:
//
//  1. The saved queue is restored under a temporary name. It gets no dead-letter queues and its schedules are paused,
//     so no message enters or leaves it by itself.
//  2. The live queue gets the groups and schedules that it lacks.
//  3. The fleet moves each group's messages. A moved message is gone from the temporary queue, so it moves only once.
//  4. A label of the live queue records the backup.
//  5. The temporary queue is deleted. From then on the label keeps a repeated restore from adding anything.
type addition struct {
	job       *job
	to        liveTarget
	live      *tierqv1.Queue // as it was during the planning
	temporary *tierqv1.Restore
	record    string // names the saved queue in the label
	imported  bool   // the temporary queue existed during the planning
}

func newAddition(j *job, to liveTarget, live *tierqv1.Queue) *addition {
	return &addition{job: j, to: to, live: live, temporary: temporaryOf(j.id, j.q), record: recordOf(j.id, j.q)}
}

// temporaryOf names the temporary queue of a restore. A repeated restore gets the same name.
func temporaryOf(r *tierqv1.Restore, q *Queue) *tierqv1.Restore {
	sum := sha256.Sum256([]byte(recordOf(r, q) + "/" + r.Name))
	suffix := fmt.Sprintf("-saved-%08x", binary.BigEndian.Uint32(sum[:]))
	prefix := r.Name[:min(len(r.Name), queue.MaxNameBytes-len(suffix))]
	return &tierqv1.Restore{BackupId: r.BackupId, Name: prefix + suffix}
}

// begun reports whether an earlier restore has started this addition, and sets a.imported.
func (a *addition) begun(ctx context.Context) (bool, error) {
	state, _, err := a.job.stateOf(ctx, a.temporary)
	if a.imported = state == nameRestored; a.imported || err != nil {
		return a.imported, err
	}
	_, err = a.to.RestoreStatus(ctx, &tierqv1.RestoreStatusRequest{Restore: a.temporary})
	if code.Is(err, code.UnknownQueue) {
		return false, nil
	}
	return err == nil, err
}

func (a *addition) run(ctx context.Context) error {
	j := a.job
	// An earlier restore may have begun while the name was still free.
	if _, err := abort(ctx, a.to, j.id); err != nil {
		return err
	}
	req := j.beginRequest(a.temporary)
	req.Replicas, req.Witnesses, req.Labels = a.live.Replicas, a.live.Witnesses, nil
	if err := j.begin(ctx, req); err != nil {
		return err
	}
	if _, err := j.load(ctx, a.temporary, inert); err != nil {
		return err
	}
	// The label is read only now. A concurrent restore may have finished, and deleted its own temporary queue.
	live, err := a.to.DescribeQueue(ctx, j.id.Name)
	if err != nil {
		return err
	}
	if !isRecorded(live, a.record) {
		if err := a.transfer(ctx, live); err != nil {
			return fmt.Errorf("the saved messages that are not added yet wait in %s: %w", a.temporary.Name, err)
		}
	}
	return a.cleanUp(ctx)
}

// inert edits the pairs of a temporary queue.
func inert(key, value []byte) []byte {
	value = queue.EditSavedGroup(key, value, func(_ string, c *queue.GroupConfig) { c.DeadLetterQueue = "" })
	return queue.EditSavedSchedule(key, value, func(_ string, s *queue.ScheduleSpec) { s.Paused = true })
}

// transfer does the steps 2 to 4.
func (a *addition) transfer(ctx context.Context, live *tierqv1.Queue) error {
	saved, err := a.to.DescribeQueue(ctx, a.temporary.Name)
	if err != nil {
		return err
	}
	a.noteOptions("queue "+a.job.label, live.Options, saved.Options)
	if err := a.addGroups(ctx, live, saved); err != nil {
		return err
	}
	if err := a.pauseGroups(ctx, live); err != nil {
		return err
	}
	if err := a.addSchedules(ctx); err != nil {
		return err
	}
	var failure error
	for _, spec := range a.moves() {
		if err := a.move(ctx, spec); ctx.Err() != nil {
			return ctx.Err()
		} else if failure == nil {
			failure = err // The other groups still get their messages.
		}
	}
	if failure != nil {
		return failure
	}
	// The record permits the deletion of the temporary queue, so a count must prove that the moves have missed nothing.
	switch left, err := a.left(ctx); {
	case err != nil:
		return err
	case left.Unfinished+left.Dead > 0:
		return code.New(code.Unavailable, "the moves have left %s behind: repeat the command", left.Phrase())
	}
	return addRecord(ctx, a.to, live.Name, a.record)
}

// left counts the messages of the temporary queue, in all its partitions.
func (a *addition) left(ctx context.Context) (*tierqv1.Loss, error) {
	left, err := contentOf(ctx, a.to, a.temporary.Name)
	if err == nil && left.GetIncomplete() != "" {
		err = code.New(code.Unavailable, "queue %s: %s: repeat the command", a.temporary.Name, left.Incomplete)
	}
	return left, err
}

// moves returns a move for each saved group. The messages of a queue without groups go to all live groups.
func (a *addition) moves() (specs []*tierqv1.MessageMoveSpec) {
	j := a.job
	if len(j.groups) == 0 {
		return []*tierqv1.MessageMoveSpec{{ToQueue: j.id.Name}}
	}
	unfinishedOrDead := &tierqv1.MessageQuery{States: []tierqv1.MessageState{
		tierqv1.MessageState_MESSAGE_STATE_READY, tierqv1.MessageState_MESSAGE_STATE_IN_FLIGHT,
		tierqv1.MessageState_MESSAGE_STATE_RETRYING, tierqv1.MessageState_MESSAGE_STATE_DELAYED,
		tierqv1.MessageState_MESSAGE_STATE_BLOCKED, tierqv1.MessageState_MESSAGE_STATE_DEAD,
	}}
	for _, name := range j.groupNames() {
		specs = append(specs, &tierqv1.MessageMoveSpec{
			Group: name, Query: unfinishedOrDead, ToQueue: j.id.Name, ToGroup: name, KeepDead: true, TakeHeld: true,
		})
	}
	return specs
}

// move starts or finds a move, and waits for its end. If it gives up, the fleet goes on with the move.
func (a *addition) move(ctx context.Context, spec *tierqv1.MessageMoveSpec) error {
	m, err := a.to.StartMessageMove(ctx, &tierqv1.StartMessageMoveRequest{Queue: a.temporary.Name, Spec: spec})
	if err != nil {
		return err
	}
	moved, movedAt, notedAt := m.Moved, time.Now(), time.Now()
	m, err = a.to.AwaitMessageMove(ctx, a.temporary.Name, m.Id, func(m *tierqv1.MessageMove) error {
		if m.Moved != moved {
			moved, movedAt = m.Moved, time.Now()
		}
		if time.Since(notedAt) > 10*time.Second {
			notedAt = time.Now()
			a.job.notef("adding to %s: %d of %d messages are moved", a.job.label, m.Moved, m.GetTotal())
		}
		if m.Problem != nil && time.Since(movedAt) > stallTimeout {
			return m.Problem.Err()
		}
		return nil
	})
	a.job.out.Moved += m.GetMoved()
	return err
}

// cleanUp deletes the temporary queue, unless it has messages that belong to no group and so could not move.
func (a *addition) cleanUp(ctx context.Context) error {
	left, err := a.left(ctx)
	if err != nil {
		return ignoreUnknownQueue(err)
	}
	kept := &tierqv1.Loss{Unmatched: left.Unmatched, Finished: left.Finished}
	if kept.IsEmpty() {
		return ignoreUnknownQueue(a.to.DeleteQueue(ctx, a.temporary.Name))
	}
	a.job.warnNow("%s gets only unfinished messages and dead letters, so the queue %s stays with %s; delete that "+
		"queue when you no longer need it", a.job.label, a.temporary.Name, kept.Phrase())
	return nil
}

func ignoreUnknownQueue(err error) error {
	if code.Is(err, code.UnknownQueue) {
		return nil
	}
	return err
}

// abort removes the hidden queue of a restore, and reports whether there was one.
func abort(ctx context.Context, to Aborter, r *tierqv1.Restore) (bool, error) {
	err := to.AbortRestore(ctx, &tierqv1.AbortRestoreRequest{Restore: r})
	return err == nil, ignoreUnknownQueue(err)
}

// abortAddition removes the temporary queue of an unfinished addition, and reports whether there was one.
func (j *job) abortAddition(ctx context.Context, to liveTarget) (bool, error) {
	temporary := temporaryOf(j.id, j.q)
	if state, _, err := j.stateOf(ctx, temporary); err != nil {
		return false, err
	} else if state != nameRestored {
		return abort(ctx, to, temporary)
	}
	live, err := to.DescribeQueue(ctx, j.id.Name)
	if ignoreUnknownQueue(err) != nil || isRecorded(live, recordOf(j.id, j.q)) {
		return false, err
	}
	if err := to.DeleteQueue(ctx, temporary.Name); err != nil {
		return false, err
	}
	j.notef("warning: %s keeps the saved messages that were already added, and another restore adds them again",
		j.label)
	return true, nil
}
