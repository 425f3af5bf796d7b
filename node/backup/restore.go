package backup

import (
	"bytes"
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"slices"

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
}

// Restored is one queue that Restore has restored. Before says that it was complete when Restore began.
type Restored struct {
	Name       string
	QueueID    uint64
	Partitions int
	Messages   uint64
	Before     bool
	// Tenant is the tenant that has the queue now; only Fleet.Restore sets it.
	Tenant string
}

// Restore brings queues of a backup into a fleet. It verifies all that it will restore before anything is created, and refuses
// a name that is taken. It may be repeated after any failure: it goes on with what is there.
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
	jobs, err := m.jobs(dir, "", list, o)
	if err == nil {
		err = beginTaken(ctx, to, jobs)
	}
	if err != nil {
		return nil, err
	}
	return run(ctx, to, jobs)
}

// jobs verifies and measures the queues that go into one tenant.
func (m *Manifest) jobs(dir, into string, list []*Queue, o RestoreOptions) ([]*job, error) {
	var jobs []*job
	var errs []error
	o.Progress = o.Progress.inTurn()
	for _, q := range list {
		j := &job{dir: dir, q: q, o: o, id: m.restoreOf(q, o), label: FullName(into, nameOf(q, o))}
		for n := range q.Partitions {
			errs = append(errs, q.Partitions[n].verify(dir, nil, j.measure))
		}
		jobs = append(jobs, j)
	}
	return jobs, errors.Join(errs...)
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

// beginTaken begins the jobs whose name is taken. They are done, replace a queue, or are refused, and then nothing has
// been created.
func beginTaken(ctx context.Context, to Target, jobs []*job) error {
	return eachJob(jobs, func(j *job) (err error) {
		j.to = to
		if j.taken, err = j.exists(ctx); j.taken {
			return j.begin(ctx)
		}
		return err
	})
}

func eachJob(jobs []*job, step func(*job) error) error {
	return parallel.Do(len(jobs), func(i int) error {
		if err := step(jobs[i]); err != nil {
			return fmt.Errorf("queue %s: %w", jobs[i].id.Name, err)
		}
		return nil
	})
}

// run begins the jobs that beginTaken has left, and then completes all.
func run(ctx context.Context, to Target, jobs []*job) (done []Restored, err error) {
	err = eachJob(jobs, func(j *job) error {
		if j.to = to; j.taken {
			return nil
		}
		return j.begin(ctx)
	})
	if err != nil {
		return nil, err
	}
	err = eachJob(jobs, func(j *job) error {
		r, err := j.run(ctx)
		if err == nil {
			j.result = &r
		}
		return err
	})
	for _, j := range jobs {
		if j.result != nil {
			done = append(done, *j.result)
		}
	}
	return done, err
}

// job restores one queue.
type job struct {
	to       Target
	dir      string
	q        *Queue
	o        RestoreOptions
	id       *tierqv1.Restore
	label    string      // the queue's name in reports of progress
	usage    queue.Usage // of all partitions
	deadTo   []string    // the dead-letter queues of its groups
	taken    bool
	finished bool
	result   *Restored // nil until the queue has its name
}

func (j *job) measure(key, value []byte) error {
	if err := queue.VerifyPair(key, value); err != nil {
		return err
	}
	if to := queue.DeadLetterQueueIn(key, value); to != "" && !slices.Contains(j.deadTo, to) {
		j.deadTo = append(j.deadTo, to)
	}
	return j.usage.AddPair(key, value)
}

func (j *job) exists(ctx context.Context) (bool, error) {
	_, err := j.to.LocateQueue(ctx, j.id.Name)
	if code.Is(err, code.UnknownQueue) {
		return false, nil
	}
	return err == nil, err
}

func (j *job) begin(ctx context.Context) error {
	options, err := hex.DecodeString(j.q.Options)
	if err != nil {
		return err
	}
	req := &tierqv1.BeginRestoreRequest{Restore: j.id, Options: options, Replicas: j.q.Replicas, Witnesses: j.q.Witnesses, ReplaceQueueId: j.o.Replace}
	req.Labels = j.q.Labels
	if j.o.Replicas != 0 {
		req.Replicas, req.Witnesses = j.o.Replicas, j.o.Witnesses
	}
	r, err := j.to.BeginRestore(ctx, req)
	if err != nil {
		return err
	}
	if len(req.Labels) > 0 && !r.Labelled {
		return code.New(code.LimitReached, "the host knows no labels of queues: finish the upgrade, abort this "+
			"restore, and start it again")
	}
	j.finished = r.Finished
	if int(r.Partitions) != len(j.q.Partitions) {
		return fmt.Errorf("the fleet has made %d partitions of %d", r.Partitions, len(j.q.Partitions))
	}
	return nil
}

func (j *job) run(ctx context.Context) (Restored, error) {
	out := Restored{Name: j.id.Name, Partitions: len(j.q.Partitions), Before: j.finished}
	if !j.finished {
		for n := range j.q.Partitions {
			if err := j.partition(ctx, n); err != nil {
				return out, fmt.Errorf("partition %d: %w", n, err)
			}
		}
	}
	r, err := j.to.FinishRestore(ctx, &tierqv1.FinishRestoreRequest{Restore: j.id, ReplaceQueueId: j.o.Replace})
	if err != nil {
		return out, err
	}
	out.QueueID = r.QueueId
	return out, nil
}

// partition sends what is missing of one partition, and begins its new life.
func (j *job) partition(ctx context.Context, n int) error {
	if j.q.Partitions[n].Unborn {
		return nil
	}
	st, err := j.to.RestoreStatus(ctx, &tierqv1.RestoreStatusRequest{Restore: j.id, Partition: uint32(n)})
	if err != nil {
		return err
	}
	if !st.Loaded && !st.Recovered {
		c := &chunks{job: j, ctx: ctx, partition: n, next: st.NextChunk}
		if err := c.send(); err != nil {
			return err
		}
	}
	_, err = j.to.RecoverPartition(ctx, &tierqv1.RecoverPartitionRequest{Restore: j.id, Partition: uint32(n)})
	return err
}

// chunks cuts a stream into chunks, always the same ones, and sends those that the fleet has not got.
type chunks struct {
	job         *job
	ctx         context.Context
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
		c.failed = c.take(key, value)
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
		req := &tierqv1.ImportChunkRequest{Restore: c.job.id, Partition: uint32(c.partition), Chunk: c.number, Pairs: c.pairs}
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
