package backup

import (
	"context"
	"encoding/hex"
	"fmt"
	"maps"
	"slices"

	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// job restores one queue.
type job struct {
	to    Target
	dir   string
	fleet string // that the backup is of
	q     *Queue
	o     RestoreOptions
	notef func(format string, args ...any)
	id    *tierqv1.Restore
	label string // the queue's name in reports of progress

	usage          queue.Usage                  // of all partitions
	groups         map[string]queue.GroupConfig // as saved
	pausedSchedule map[string]bool              // has every saved schedule

	out      Restored  // as planned, until the job is done
	addition *addition // nil unless the messages go into a live queue
	loaded   bool      // an earlier restore has finished what begin has named
	resumed  bool      // an earlier restore has sent chunks
	done     bool
	failure  error
}

func (j *job) rename(into string, id *tierqv1.Restore) {
	j.id, j.label, j.out.Name = id, FullName(into, id.Name), id.Name
}

func (j *job) fail(err error) {
	j.out.Outcome, j.out.Warning = Failed, err.Error()
	j.failure = fmt.Errorf("queue %s: %w", j.label, err)
}

// warn adds a sentence to the job's result.
func (j *job) warn(format string, args ...any) {
	if j.out.Warning != "" {
		j.out.Warning += "; "
	}
	j.out.Warning += fmt.Sprintf(format, args...)
}

// warnNow is warn for a job that is past its confirmation.
func (j *job) warnNow(format string, args ...any) {
	j.warn(format, args...)
	j.notef("warning: "+format, args...)
}

func (j *job) measure(key, value []byte) error {
	if err := queue.VerifyPair(key, value); err != nil {
		return err
	}
	queue.EditSavedGroup(key, value, func(name string, c *queue.GroupConfig) { j.groups[name] = *c })
	queue.EditSavedSchedule(key, value, func(name string, s *queue.ScheduleSpec) { j.pausedSchedule[name] = s.Paused })
	return j.usage.AddPair(key, value)
}

func (j *job) groupNames() []string { return slices.Sorted(maps.Keys(j.groups)) }

// needsRoom reports whether the job creates a queue beside those that its tenant has.
func (j *job) needsRoom() bool {
	return j.out.Outcome == Created || j.addition != nil && !j.addition.imported
}

func (j *job) beginRequest(r *tierqv1.Restore) *tierqv1.BeginRestoreRequest {
	options, _ := hex.DecodeString(j.q.Options) // Open has checked them.
	req := &tierqv1.BeginRestoreRequest{
		Restore: r, Options: options, Replicas: j.q.Replicas, Witnesses: j.q.Witnesses, ReplaceQueueId: j.o.Replace,
		Labels: j.q.Labels,
	}
	if j.o.Replicas != 0 {
		req.Replicas, req.Witnesses = j.o.Replicas, j.o.Witnesses
	}
	return req
}

func (j *job) beginWhole(ctx context.Context) error { return j.begin(ctx, j.beginRequest(j.id)) }

func (j *job) begin(ctx context.Context, req *tierqv1.BeginRestoreRequest) error {
	r, err := j.to.BeginRestore(ctx, req)
	if err != nil {
		return err
	}
	if len(req.Labels) > 0 && !r.Labelled {
		return code.New(code.LimitReached, "the host knows no labels of queues: finish the upgrade, abort this "+
			"restore, and start it again")
	}
	j.loaded = r.Finished
	if !r.Finished && int(r.Partitions) != len(j.q.Partitions) {
		return fmt.Errorf("the fleet has made %d partitions of %d", r.Partitions, len(j.q.Partitions))
	}
	return nil
}

// planAgain handles a queue that an application has created since the planning.
func (j *job) planAgain(ctx context.Context) error {
	if to, ok := j.to.(Aborter); ok {
		if _, err := abort(ctx, to, j.id); err != nil {
			return err
		}
	}
	if err := j.planAdding(ctx); err != nil || j.addition == nil || j.out.Warning == "" {
		return err
	}
	j.notef("warning: %s", j.out.Warning)
	return nil
}

func (j *job) loadWhole(ctx context.Context) (err error) {
	edit := func(_, value []byte) []byte { return value }
	if j.o.Paused {
		edit = func(key, value []byte) []byte {
			return queue.EditSavedGroup(key, value, func(_ string, c *queue.GroupConfig) { c.Paused = true })
		}
	}
	if j.out.QueueID, err = j.load(ctx, j.id, edit); err == nil && j.resumed {
		err = j.setPauses(ctx)
	}
	if j.done = err == nil; j.done && j.o.Paused && len(j.groups) == 0 {
		j.warnOfNoPause()
	}
	return err
}

func (j *job) warnOfNoPause() {
	j.warnNow("%s has no group to pause, so its first group can receive the saved messages at once", j.label)
}

// setPauses pauses or resumes each group as this restore wants it. An interrupted restore may have sent the groups of
// some partitions with another value of Paused.
func (j *job) setPauses(ctx context.Context) error {
	to, ok := j.to.(liveTarget)
	if !ok {
		return nil
	}
	for _, name := range j.groupNames() {
		set := to.ResumeGroup
		if j.o.Paused || j.groups[name].Paused {
			set = to.PauseGroup
		}
		if _, err := set(ctx, j.id.Name, name); err != nil {
			return err
		}
	}
	return nil
}

// load sends the saved pairs, as edit returns them, to a restore that has begun. It then gives the queue its name, and
// returns the queue's id.
func (j *job) load(ctx context.Context, r *tierqv1.Restore, edit func(key, value []byte) []byte) (uint64, error) {
	for n := 0; !j.loaded && n < len(j.q.Partitions); n++ {
		if err := j.partition(&chunks{job: j, ctx: ctx, restore: r, edit: edit, partition: n}); err != nil {
			return 0, fmt.Errorf("partition %d: %w", n, err)
		}
	}
	if told := j.out.Deleted; j.out.Outcome == Replaced && told.GetIncomplete() == "" {
		// The live queue has stayed in use during the load, which can take hours.
		if j.countLoss(ctx); !proto.Equal(j.out.Deleted, told) && j.out.Warning != "" {
			j.notef("warning: by now, %s", j.out.Warning)
		}
	}
	res, err := j.to.FinishRestore(ctx, &tierqv1.FinishRestoreRequest{Restore: r, ReplaceQueueId: j.o.Replace})
	return res.GetQueueId(), err
}

// partition sends what is missing of one partition, and begins its new life.
func (j *job) partition(c *chunks) error {
	if j.q.Partitions[c.partition].Unborn {
		return nil
	}
	st, err := j.to.RestoreStatus(c.ctx,
		&tierqv1.RestoreStatusRequest{Restore: c.restore, Partition: uint32(c.partition)})
	if err != nil {
		return err
	}
	j.resumed = j.resumed || st.NextChunk > 0 || st.Recovered
	if c.next = st.NextChunk; !st.Loaded && !st.Recovered {
		if err := c.send(); err != nil {
			return err
		}
	}
	_, err = j.to.RecoverPartition(c.ctx,
		&tierqv1.RecoverPartitionRequest{Restore: c.restore, Partition: uint32(c.partition)})
	return err
}
