package jobs

import (
	"sync"
	"time"

	"github.com/tierq/tierq/queue/client"
)

// turns has an entry for each running handler. It belongs to the process, because a stuck handler outlives its Run.
var turns = turnTable{subjects: map[subject]*holders{}, succeeded: map[work]*turn{}}

type turnTable struct {
	mu       sync.Mutex
	subjects map[subject]*holders
	// succeeded has the runs that have just succeeded, and whose jobs may have been delivered again before the ack.
	succeeded map[work]*turn
}

// succeededFor is how long a redelivery may take to arrive after a late ack has left.
const succeededFor = 5 * time.Second

// work is a job in one group.
type work struct {
	subject subject
	job     jobID
}

// subject is a key, or else a job without one. The client stands for the fleet and the tenant.
type subject struct {
	client       *client.Client
	queue, group string
	key          string
	job          jobID
}

// holders are the running handlers of a subject.
type holders struct {
	byJob   map[jobID]*turn
	changed chan struct{} // nil while no job waits
}

type jobID struct {
	partition uint32
	address   uint64
}

// turn is one handler's hold on a subject.
type turn struct {
	work
	// Guarded by turnTable.mu.
	stuck   bool      // the worker has stopped waiting for the handler
	since   time.Time // when the handler got stuck, or has succeeded
	awaited bool      // a redelivery of the job has met this run
}

func newTurn(c *client.Client, d *client.Delivery) *turn {
	t := &turn{work: work{
		subject: subject{client: c, queue: d.Queue, group: d.Group, key: string(d.Key)},
		job:     jobID{d.Partition, d.Address},
	}}
	if len(d.Key) == 0 {
		t.subject.job = t.job
	}
	return t
}

// obstacle is why a job cannot start.
type obstacle struct {
	job     jobID           // the job itself, or one of its key
	stuck   bool            // only the return of a stuck handler, or the ack of a late success, can help
	since   time.Time       // of the job's own earlier run
	changed <-chan struct{} // closed when it is worth trying again
}

// take gives t its turn and returns nil, unless its job runs already or its subject has limit handlers. A limit of 0 is
// none.
func (tt *turnTable) take(t *turn, limit int) *obstacle {
	tt.mu.Lock()
	defer tt.mu.Unlock()
	if earlier := tt.succeeded[t.work]; earlier != nil {
		return &obstacle{job: t.job, stuck: true, since: earlier.since}
	}
	h := tt.subjects[t.subject]
	if h == nil {
		h = &holders{byJob: map[jobID]*turn{}}
		tt.subjects[t.subject] = h
	}
	earlier, runs := h.byJob[t.job]
	if !runs && (limit == 0 || len(h.byJob) < limit) {
		h.byJob[t.job] = t
		return nil
	}
	if h.changed == nil {
		h.changed = make(chan struct{})
	}
	if runs {
		earlier.awaited = true
		return &obstacle{t.job, earlier.stuck, earlier.since, h.changed}
	}
	o := &obstacle{changed: h.changed}
	for job, other := range h.byJob {
		if other.stuck {
			limit--
			o.job, o.stuck = job, limit <= 0
		}
	}
	return o
}

// end follows the return of a handler. late says that its context had ended.
func (tt *turnTable) end(t *turn, succeeded, late bool) {
	tt.mu.Lock()
	defer tt.mu.Unlock()
	if succeeded && (late || t.awaited) {
		t.since, tt.succeeded[t.work] = time.Now(), t
		time.AfterFunc(succeededFor, func() {
			tt.mu.Lock()
			defer tt.mu.Unlock()
			delete(tt.succeeded, t.work)
		})
	}
	h := tt.subjects[t.subject]
	if delete(h.byJob, t.job); len(h.byJob) == 0 {
		delete(tt.subjects, t.subject)
	}
	h.notify()
}

// abandon marks a handler as stuck.
func (tt *turnTable) abandon(t *turn) {
	tt.mu.Lock()
	defer tt.mu.Unlock()
	t.stuck, t.since = true, time.Now()
	tt.subjects[t.subject].notify()
}

func (h *holders) notify() {
	if h.changed != nil {
		close(h.changed)
		h.changed = nil
	}
}
