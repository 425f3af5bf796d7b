package jobs

import (
	"sync"

	"github.com/tierq/tierq/queue/client"
)

// turns has an entry for each running handler. It belongs to the process, because a stuck handler outlives its Run.
var turns = turnTable{subjects: map[subject]*holders{}}

type turnTable struct {
	mu       sync.Mutex
	subjects map[subject]*holders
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
	subject subject
	job     jobID
	stuck   bool // the worker has stopped waiting for the handler; guarded by turnTable.mu
}

func newTurn(c *client.Client, d *client.Delivery) *turn {
	t := &turn{
		subject: subject{client: c, queue: d.Queue, group: d.Group, key: string(d.Key)},
		job:     jobID{d.Partition, d.Address},
	}
	if len(d.Key) == 0 {
		t.subject.job = t.job
	}
	return t
}

// obstacle is why a job cannot start.
type obstacle struct {
	job     jobID           // the job itself, or one of its key
	stuck   bool            // only the return of a stuck handler can help
	changed <-chan struct{} // closed when it is worth trying again
}

// take gives t its turn and returns nil, unless its job runs already or its subject has limit handlers. A limit of 0 is
// none.
func (tt *turnTable) take(t *turn, limit int) *obstacle {
	tt.mu.Lock()
	defer tt.mu.Unlock()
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
		return &obstacle{t.job, earlier.stuck, h.changed}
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

// end follows the return of a handler.
func (tt *turnTable) end(t *turn) {
	tt.mu.Lock()
	defer tt.mu.Unlock()
	h := tt.subjects[t.subject]
	if delete(h.byJob, t.job); len(h.byJob) == 0 {
		delete(tt.subjects, t.subject)
	}
	h.notify()
}

// abandon marks a handler as stuck. The handler may just have returned.
func (tt *turnTable) abandon(t *turn) {
	tt.mu.Lock()
	defer tt.mu.Unlock()
	t.stuck = true
	if h := tt.subjects[t.subject]; h != nil {
		h.notify()
	}
}

func (h *holders) notify() {
	if h.changed != nil {
		close(h.changed)
		h.changed = nil
	}
}
