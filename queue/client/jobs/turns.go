package jobs

import (
	"sync"

	"github.com/tierq/tierq/queue/client"
)

// turns has an entry for each running handler. It belongs to the process, because a stuck handler outlives its Run.
var turns = turnTable{holders: map[subject]*turn{}}

type turnTable struct {
	mu      sync.Mutex
	holders map[subject]*turn
}

// subject is what only one handler may work on at a time: a key in a queue with key order, and else a job. The client
// stands for the fleet and the tenant.
type subject struct {
	client       *client.Client
	queue, group string
	key          string
	job          jobID
}

type jobID struct {
	partition uint32
	address   uint64
}

func jobOf(d *client.Delivery) jobID { return jobID{d.Partition, d.Address} }

// turn is one handler's hold on a subject.
type turn struct {
	subject subject
	job     jobID
	stuck   chan struct{} // closed when the worker stops waiting for the handler
	ended   chan struct{} // closed when the handler has returned
}

func newTurn(c *client.Client, d *client.Delivery, byKey bool) *turn {
	s := subject{client: c, queue: d.Queue, group: d.Group}
	if byKey {
		s.key = string(d.Key)
	} else {
		s.job = jobOf(d)
	}
	return &turn{subject: s, job: jobOf(d), stuck: make(chan struct{}), ended: make(chan struct{})}
}

// take makes t the holder of its subject and returns nil, or returns the turn that holds the subject.
func (tt *turnTable) take(t *turn) (holder *turn) {
	tt.mu.Lock()
	defer tt.mu.Unlock()
	if holder = tt.holders[t.subject]; holder == nil {
		tt.holders[t.subject] = t
	}
	return holder
}

func (tt *turnTable) end(t *turn) {
	tt.mu.Lock()
	defer tt.mu.Unlock()
	delete(tt.holders, t.subject)
	close(t.ended)
}
