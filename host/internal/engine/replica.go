package engine

import (
	"sync"
	"sync/atomic"

	"github.com/lni/dragonboat/v4/client"

	"github.com/tierq/tierq/host/internal/clock"
	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/flow"
	"github.com/tierq/tierq/queue"
)

// Replica is the host's record of one replica that runs in the engine. A restart of the replica gets a new record.
// Shard, ID and Witness never change, and the methods are safe for concurrent use.
type Replica struct {
	Shard   uint64
	ID      queue.ReplicaID
	Witness bool
	session *client.Session
	reads   readSlots // only Start and Stop use it
	clock   clock.ShardClock
	state   liveState // the state machine; set only for a full replica of a queue
	usage   lastUsage
	backlog flow.Backlog // the entries that a follower has received and not applied
	idle    idleness
	slots   []any // the values that other packages keep for this replica; see Slot

	starved   atomic.Bool   // see Starved
	withheld  atomic.Bool   // the replica must serve nothing
	savedTerm atomic.Uint64 // the last term on disk
	applied   atomic.Uint64 // the applied index that the state machine has last reported
	opened    atomic.Uint64 // the applied index when the engine opened the state
	received  atomic.Uint64 // index of the newest snapshot of which a chunk has arrived
	recovered atomic.Uint64 // index of the newest snapshot that the engine has installed

	lastMu              sync.Mutex
	lastIndex, lastTerm uint64        // index and term of the last durable entry
	onSave              chan struct{} // closed at the next save; nil if nobody waits
}

// NewReplica returns the record of a replica that is about to be started.
func (e *Engine) NewReplica(shard uint64, id queue.ReplicaID, witness bool) *Replica {
	r := &Replica{Shard: shard, ID: id, Witness: witness, slots: newSlots()}
	r.idle.applied.Store(int64(e.Tasks.Uptime()))
	return r
}

// Key returns the replica's key in the journal and the log.
func (r *Replica) Key() datadir.ReplicaKey {
	return datadir.ReplicaKey{Shard: r.Shard, Replica: uint64(r.ID)}
}

// Applied returns the applied index of the replica's state. It is 0 for a witness and for the catalog.
func (r *Replica) Applied() uint64 { return r.applied.Load() }

// Received returns the index of the newest snapshot of which any chunk has arrived.
func (r *Replica) Received() uint64 { return r.received.Load() }

// Recovered returns the index of the newest snapshot that the engine has installed.
func (r *Replica) Recovered() uint64 { return r.recovered.Load() }

// SetRecovered records that the engine has installed the snapshot at an index.
func (r *Replica) SetRecovered(index uint64) { r.recovered.Store(index) }

// Withheld reports whether the replica must serve nothing, because it is quarantined, disputed or unproven.
func (r *Replica) Withheld() bool { return r.withheld.Load() }

// SetWithheld sets the result of Withheld, and reports whether that result has changed.
func (r *Replica) SetWithheld(withheld bool) (changed bool) {
	return r.withheld.Swap(withheld) != withheld
}

// Starved reports whether the homes on this replica cannot renew the home lease, without which they may not deliver.
func (r *Replica) Starved() bool { return r.starved.Load() }

// SetStarved sets the result of Starved.
func (r *Replica) SetStarved(starved bool) { r.starved.Store(starved) }

// State returns the state of a queue's full replica, from the time that the engine opens it until CloseState.
func (r *Replica) State() (queue.Reader, bool) { return r.state.get() }

// WithState calls f with the replica's state, unless CloseState was called. The host runs its callbacks about a replica
// inside WithState. That ensures that no such callback runs after the one that announces that the replica has stopped.
func (r *Replica) WithState(f func(queue.Reader)) { r.state.call(f) }

// CloseState waits for the calls of WithState, and makes later ones do nothing. It reports whether the state was open.
func (r *Replica) CloseState() (wasOpen bool) { return r.state.stop() }

// Usage returns what the replica's state stores, or the last known value if an apply holds the state's lock for long.
// ok is false if the replica has no open state.
func (r *Replica) Usage() (_ queue.Usage, ok bool) {
	state, ok := r.state.get()
	if !ok {
		return queue.Usage{}, false
	}
	return r.usage.of(state), true
}

// AppliedAll reports whether the replica has applied every entry that its log has saved.
func (r *Replica) AppliedAll() bool {
	r.lastMu.Lock()
	defer r.lastMu.Unlock()
	return r.applied.Load() >= r.lastIndex
}

// OnSaved records the replica's last durable entry, and wakes the callers of NextSave.
func (r *Replica) OnSaved(index, term uint64) {
	r.lastMu.Lock()
	r.lastIndex, r.lastTerm = index, term
	if r.onSave != nil {
		close(r.onSave)
		r.onSave = nil
	}
	r.lastMu.Unlock()
}

// NextSave lets a leader wait until its own disk has the entry with the given index and term. It returns nil if there
// is nothing to wait for. Otherwise it returns a channel that is closed when the replica next saves entries.
func (r *Replica) NextSave(index, term uint64) <-chan struct{} {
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

// liveState holds the state machine of a full replica, and keeps the host's callbacks from running after the replica
// has stopped.
type liveState struct {
	mu      sync.RWMutex // held for reading by callbacks
	stopped bool
	reader  queue.Reader
}

// call implements Replica.WithState.
func (l *liveState) call(f func(queue.Reader)) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	if !l.stopped {
		f(l.reader)
	}
}

// stop implements Replica.CloseState.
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

// get implements Replica.State.
func (l *liveState) get() (queue.Reader, bool) {
	l.mu.RLock()
	defer l.mu.RUnlock()
	return l.reader, l.reader != nil && !l.stopped
}

// LastEntry returns the index and the term of the last durable entry.
func (r *Replica) LastEntry() (index, term uint64) {
	r.lastMu.Lock()
	defer r.lastMu.Unlock()
	return r.lastIndex, r.lastTerm
}

// Flush makes the replica's state durable, ahead of a snapshot. Dragonboat syncs the state itself for the snapshot, and
// pauses the shard's apply meanwhile. After Flush that pause is short, because little is left to write.
func (r *Replica) Flush() {
	if reader, ok := r.state.get(); ok {
		reader.(*queue.QueueStateMachine).Shard().Sync()
	}
}

// NoteReceived records that a chunk of the snapshot at an index has arrived. The index never falls, because dragonboat
// may announce a complete snapshot when the next one is already arriving.
func (r *Replica) NoteReceived(index uint64) {
	for {
		was := r.received.Load()
		if index <= was || r.received.CompareAndSwap(was, index) {
			return
		}
	}
}
