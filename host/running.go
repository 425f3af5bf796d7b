package host

import (
	"sync"
	"sync/atomic"

	"github.com/lni/dragonboat/v4/client"

	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/queue"
)

// running is a replica of this host that the engine has.
type running struct {
	shard   uint64
	id      queue.ReplicaID
	witness bool
	session *client.Session
	reads   readSlots // guarded by the shard's lock
	clock   shardClock
	state   liveState // full replicas of queues
	usage   lastUsage
	intake  intake
	cut     logCut

	restraint restraint
	activity  activity
	idle      idleness
	ballot    ballot

	starved    atomic.Bool   // see peer.ShardReport
	hasWitness atomic.Bool   // the shard has had one since the start: copies are reported (G1)
	savedTerm  atomic.Uint64 // the last term on disk
	applied    atomic.Uint64 // as the state machine last told
	opened     atomic.Uint64 // the applied index when the engine opened the state
	received   atomic.Uint64 // index of the newest snapshot of which something was received
	recovered  atomic.Uint64 // index of the newest snapshot that the engine has installed
	marked     atomic.Uint64 // the replica whose messages say that it reads marks (marks.go), as leader

	lastMu              sync.Mutex
	lastIndex, lastTerm uint64        // of the last durable entry
	onSave              chan struct{} // closed at the next save; nil if nobody waits
}

// quiet says whether what is in the log has been applied.
func (r *running) quiet() bool {
	r.lastMu.Lock()
	defer r.lastMu.Unlock()
	return r.applied.Load() >= r.lastIndex
}

func (r *running) saved(index, term uint64) {
	r.lastMu.Lock()
	r.lastIndex, r.lastTerm = index, term
	if r.onSave != nil {
		close(r.onSave)
		r.onSave = nil
	}
	r.lastMu.Unlock()
}

// nextSave returns nil if the replica has saved an index that it has appended as the leader of a term. Otherwise it
// returns a channel that the next save closes.
func (r *running) nextSave(index, term uint64) <-chan struct{} {
	r.lastMu.Lock()
	defer r.lastMu.Unlock()
	if r.lastIndex >= index || r.lastTerm > term { // A later leader may have shortened the log since.
		return nil
	}
	if r.onSave == nil {
		r.onSave = make(chan struct{})
	}
	return r.onSave
}

// liveState is the state of a full replica while it runs.
type liveState struct {
	mu      sync.RWMutex // held for reading by callbacks
	stopped bool
	reader  queue.Reader
}

// call runs a callback unless the replica was stopped.
func (l *liveState) call(f func(queue.Reader)) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if !l.stopped {
		f(l.reader)
	}
}

// stop waits for callbacks and keeps later ones out. It returns whether the state had been opened.
func (l *liveState) stop() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.stopped = true
	return l.reader != nil
}

func (l *liveState) open(r queue.Reader) {
	l.mu.Lock()
	defer l.mu.Unlock()
	l.reader = r
}

// get returns the reader of a replica that is open and runs.
func (l *liveState) get() (queue.Reader, bool) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.reader, l.reader != nil && !l.stopped
}

// last returns the index and the term of the last durable entry.
func (r *running) last() (index, term uint64) {
	r.lastMu.Lock()
	defer r.lastMu.Unlock()
	return r.lastIndex, r.lastTerm
}

type replicaKey = datadir.ReplicaKey
