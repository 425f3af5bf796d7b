package backup

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/tierq/tierq/internal/parallel"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"

	"github.com/tierq/tierq/queue"
)

// Target is the fleet that is restored into; *client.Client is one.
type Target interface {
	LocateQueue(ctx context.Context, name string) (*tierqv1.LocateQueueResponse, error)
	BeginRestore(ctx context.Context, r *tierqv1.BeginRestoreRequest) (*tierqv1.BeginRestoreResponse, error)
	RestoreStatus(ctx context.Context, r *tierqv1.RestoreStatusRequest) (*tierqv1.RestoreStatusResponse, error)
	ImportChunk(ctx context.Context, r *tierqv1.ImportChunkRequest) (*tierqv1.ImportChunkResponse, error)
	RecoverPartition(ctx context.Context, r *tierqv1.RecoverPartitionRequest) (*tierqv1.RecoverPartitionResponse, error)
	FinishRestore(ctx context.Context, r *tierqv1.FinishRestoreRequest) (*tierqv1.FinishRestoreResponse, error)
}

// RestoreOptions say what to restore.
type RestoreOptions struct {
	// Queue is the only one to restore; empty: all.
	Queue string
	// As is the name of the restored queue, where it is only one; empty: its own.
	As string
	// Replace is the id of the queue that has the name now and is deleted when the restored one takes it; 0: the name must be free.
	Replace uint64
	// Replicas and Witnesses are the layout of the restored queues; 0: as they were.
	Replicas, Witnesses uint32
	Progress            Progress
	// FromTenant is the only tenant of the backup to take queues from; empty: any.
	FromTenant string
	// Add brings the saved messages also into a live queue that is in use. Without Add, such a queue is left out.
	Add bool
	// Paused leaves the saved groups paused, also those that the live queue has already.
	Paused bool
	// DryRun only reports what the restore would do.
	DryRun bool
	// Confirm gets the warnings about lost, doubled or reordered messages before anything is changed. Its error ends
	// the restore. It may be nil.
	Confirm func(warnings []string) error
}

// Restored is what a restore has done with one queue. Before says that it was complete when the restore began.
type Restored struct {
	Name       string
	QueueID    uint64
	Partitions int
	Messages   uint64
	Before     bool
	// Tenant is the tenant that has the queue now; only a Fleet sets it.
	Tenant  string
	Outcome Outcome
	// Moved counts the messages that this restore has added to a live queue, once for each group.
	Moved uint64
	// Deleted counts what a replaced queue held. It is nil for every other outcome.
	Deleted *tierqv1.Loss
	// Warning says what the operator must know of the queue, or why the queue is not restored.
	Warning string
}

// Restore brings queues of a backup into a fleet, and returns those that are restored. It verifies all that it will
// restore before anything is created. A live queue of the same name gets the saved messages if it has never stored a
// message, or with o.Add. Any other live queue is left out, and the error is QUEUE_EXISTS_MISMATCH once the other
// queues are restored. Restore may be repeated after any failure: it goes on with what is there.
// The queues go into the tenant of to, so they must be of one tenant; Fleet.Restore takes several.
func Restore(ctx context.Context, to Target, dir string, o RestoreOptions) ([]Restored, error) {
	m, err := Open(dir)
	if err != nil {
		return nil, err
	}
	list, err := m.selected(o)
	if err != nil {
		return nil, err
	}
	jobs := m.jobs(dir, "", list, o, Fleet{}.notef)
	if err = measure(jobs); err == nil {
		err = plan(ctx, to, jobs)
	}
	if err == nil {
		err = confirm(jobs, o, Fleet{}.notef)
	}
	if err != nil {
		return nil, err
	}
	if !o.DryRun {
		err = run(ctx, to, jobs)
		markUnfinished(jobs)
	}
	all, incomplete := report(jobs)
	return onlyRestored(all, cmp.Or(err, incomplete))
}

// jobs returns a job for each queue that goes into one tenant.
func (m *Manifest) jobs(dir, into string, list []*Queue, o RestoreOptions, notef func(string, ...any)) (jobs []*job) {
	o.Progress = o.Progress.inTurn()
	for _, q := range list {
		j := &job{dir: dir, fleet: m.Fleet, q: q, o: o, notef: notef, out: Restored{Partitions: len(q.Partitions)}}
		j.rename(into, m.restoreOf(q, o))
		jobs = append(jobs, j)
	}
	return jobs
}

// measure verifies the files of the jobs, and notes what they contain.
func measure(jobs []*job) error {
	var errs []error
	for _, j := range jobs {
		j.groups, j.pausedSchedule = map[string]queue.GroupConfig{}, map[string]bool{}
		for n := range j.q.Partitions {
			errs = append(errs, j.q.Partitions[n].verify(j.dir, nil, j.measure))
		}
	}
	return errors.Join(errs...)
}

func (m *Manifest) restoreOf(q *Queue, o RestoreOptions) *tierqv1.Restore {
	return &tierqv1.Restore{BackupId: m.restoreID(q), Name: nameOf(q, o)}
}

func nameOf(q *Queue, o RestoreOptions) string {
	if o.As != "" {
		return o.As
	}
	return q.Name
}

// NameOf returns the name that the only queue of a restore gets.
func NameOf(dir string, o RestoreOptions) (string, error) {
	m, err := Open(dir)
	if err != nil {
		return "", err
	}
	list, err := m.selected(o)
	if err == nil && len(list) > 1 {
		err = fmt.Errorf("the backup holds %d queues: name one", len(list))
	}
	if err != nil {
		return "", err
	}
	return nameOf(list[0], o), nil
}

// Aborter removes what a restore has made; *client.Client is one.
type Aborter interface {
	AbortRestore(ctx context.Context, r *tierqv1.AbortRestoreRequest) error
}

// Abort removes what an unfinished restore has made.
func Abort(ctx context.Context, to Aborter, dir string, o RestoreOptions) error {
	m, err := Open(dir)
	if err != nil {
		return err
	}
	list, err := m.selected(o)
	for _, q := range list {
		err = errors.Join(err, to.AbortRestore(ctx, &tierqv1.AbortRestoreRequest{Restore: m.restoreOf(q, o)}))
	}
	return err
}

// selected returns the queues to restore through a client of one tenant.
func (m *Manifest) selected(o RestoreOptions) ([]*Queue, error) {
	shares, err := m.shares("", o)
	if err != nil {
		return nil, err
	}
	if shares = withQueues(shares); len(shares) != 1 {
		return nil, fmt.Errorf("queues of %d tenants are selected: set FromTenant, or use Fleet.Restore", len(shares))
	}
	return shares[0].queues, nil
}

func eachJob(jobs []*job, step func(*job) error) error {
	return parallel.Do(len(jobs), func(i int) error {
		if err := step(jobs[i]); err != nil {
			return fmt.Errorf("queue %s: %w", jobs[i].id.Name, err)
		}
		return nil
	})
}

// run carries out planned jobs. It begins all whole queues before it loads any, so that a refusal comes early. The
// additions come last, because the groups that they create may need a restored dead-letter queue. A failed addition
// does not stop the others.
func run(ctx context.Context, to Target, jobs []*job) error {
	for _, j := range jobs {
		if j.to = to; j.addition != nil {
			j.addition.to, _ = to.(liveTarget)
		}
	}
	for _, step := range []func(*job, context.Context) error{(*job).beginWhole, (*job).loadWhole} {
		err := eachJob(jobs, func(j *job) error {
			if j.out.Outcome != Created && j.out.Outcome != Replaced {
				return nil
			}
			err := step(j, ctx)
			if code.Is(err, code.QueueExistsMismatch) && j.out.Outcome == Created {
				return j.planAgain(ctx)
			}
			return err
		})
		if err != nil {
			return err
		}
	}
	return eachJob(jobs, func(j *job) error {
		if j.addition == nil {
			return nil
		}
		if err := j.addition.run(ctx); err != nil {
			j.fail(err)
		}
		j.done = true
		return ctx.Err()
	})
}

// markUnfinished gives the outcome Failed to the jobs that an error has stopped.
func markUnfinished(jobs []*job) {
	for _, j := range jobs {
		if !j.done && j.out.Outcome != Unchanged && j.out.Outcome != LeftOut && j.out.Outcome != Failed {
			j.out.Outcome, j.out.Deleted, j.out.Warning = Failed, nil, "the restore has stopped early"
		}
	}
}

// chunks cuts a stream into chunks, always the same ones, and sends those that the fleet has not got.
type chunks struct {
	job         *job
	ctx         context.Context
	restore     *tierqv1.Restore
	edit        func(key, value []byte) []byte
	partition   int
	next        uint64 // the chunk that is due
	number      uint64 // the chunk that is being filled
	pairs       []byte
	count       int
	meta        []byte
	keys, bytes uint64
	failed      error // of the fleet, not of the stream
}

func (c *chunks) send() error {
	p := &c.job.q.Partitions[c.partition]
	// The file is verified once more as it is read; the last chunk, without which nothing counts, goes only then.
	meter := meterOf(c.job.o.Progress, c.job.label, c.partition, p.TotalBytes())
	err := p.verify(c.job.dir, meter, func(key, value []byte) error {
		c.failed = c.take(key, c.edit(key, value))
		return c.failed
	})
	if err = cmp.Or(c.failed, err); err != nil {
		return err
	}
	if c.meta == nil {
		return fmt.Errorf("%w: %s has no record of the shard itself", ErrCorrupt, p.File)
	}
	return c.flush(true)
}

func (c *chunks) take(key, value []byte) error {
	if queue.IsOwnRecord(key) {
		c.meta = bytes.Clone(value)
		return nil
	}
	if c.count > 0 && (len(c.pairs)+len(key)+len(value)+16 > queue.MaxImportBytes || c.count == queue.MaxImportPairs) {
		if err := c.flush(false); err != nil {
			return err
		}
	}
	c.pairs = queue.AppendPair(c.pairs, key, value)
	c.count++
	c.keys++
	c.bytes += uint64(len(key) + len(value))
	return nil
}

func (c *chunks) flush(last bool) error {
	if c.number >= c.next {
		req := &tierqv1.ImportChunkRequest{Restore: c.restore, Partition: uint32(c.partition), Chunk: c.number,
			Pairs: c.pairs}
		if last {
			req.Meta, req.Keys, req.Bytes = c.meta, c.keys, c.bytes
		}
		r, err := c.job.to.ImportChunk(c.ctx, req)
		if err != nil {
			return err
		}
		c.next = max(c.next, r.NextChunk)
	}
	c.number++
	c.pairs, c.count = c.pairs[:0], 0
	return nil
}
