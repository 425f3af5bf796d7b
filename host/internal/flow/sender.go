package flow

import (
	"math"
	"slices"
	"sync"
	"time"

	"github.com/lni/dragonboat/v4/raftpb"
)

const (
	// catchUpMemory is how long a follower counts as catching up after the last sign that it does.
	catchUpMemory = 15 * time.Second
	// stallLimit is how long a follower that answers heartbeats may take no entries and still count as catching up.
	// A follower takes none while it installs a whole state.
	stallLimit = 2 * time.Minute
	// forgetAfter is the silence after which a follower's progress is dropped.
	forgetAfter = time.Minute
)

// Log reads the Raft logs of this host's replicas. Both methods fail if the log does not hold what is asked for.
type Log interface {
	Term(shard, replica, index uint64) (uint64, error)
	// Entries returns the entries from first to last, or as many as fit maxBytes, one at least.
	Entries(shard, replica, first, last, maxBytes uint64) ([]raftpb.Entry, error)
}

// Options of a Sender. All are required.
type Options struct {
	Log Log
	// IsFull says whether a replica is known to store bodies. Messages to other replicas pass unchanged.
	IsFull func(shard, replica uint64) bool
	// Needed is how many full followers a shard's commits need. The other followers may be spares; 0: none may.
	Needed func(shard uint64) int
	// Heartbeat is the time between a leader's heartbeats.
	Heartbeat time.Duration
	// WindowPieces bounds the unacknowledged messages to a follower. Keep it well below the engine's receive queue.
	WindowPieces int
	// FarBehind is the lag, in entries, beyond which CatchingUp reports a follower.
	FarBehind uint64
}

// Sender paces what one host's leaders send. It is safe for concurrent use.
type Sender struct {
	opts Options

	mu        sync.Mutex             // also guards the queues of every lane
	followers map[uint64][]*follower // by shard
	sweptAt   time.Time
	spares    spares
}

// follower is another host's full replica of a shard that this host leads, or led.
type follower struct {
	shard, id uint64
	progress
	lane      *lane // nil before the first offer
	queued    bool  // in lane.ready
	notices   notices
	gathering gathering

	activeAt   time.Time // of the last offer or answer
	advancedAt time.Time // when the follower last took something
	reachedAt  time.Time // when the last piece that has arrived was sent
	behindAt   time.Time // when it was last seen to catch up
}

// NewSender returns a Sender. Wrap the host's transport with Transport, and pass what arrives through Received.
func NewSender(opts Options) *Sender {
	return &Sender{opts: opts, followers: make(map[uint64][]*follower)}
}

func (s *Sender) findLocked(shard, id uint64) *follower {
	for _, f := range s.followers[shard] {
		if f.id == id {
			return f
		}
	}
	return nil
}

func (s *Sender) ensureLocked(shard, id uint64, now time.Time) *follower {
	f := s.findLocked(shard, id)
	if f == nil {
		f = &follower{shard: shard, id: id}
		s.followers[shard] = append(s.followers[shard], f)
	}
	f.activeAt = now
	return f
}

// offerLocked takes a Replicate message that the engine has given to a lane.
func (s *Sender) offerLocked(l *lane, m *raftpb.Message, now time.Time) {
	f := s.ensureLocked(m.ShardID, m.To, now)
	if m.Term < f.term {
		return
	}
	if m.Term > f.term || f.lane != l {
		f.progress = progress{leader: m.From, term: m.Term}
		f.lane, f.queued = l, f.queued && f.lane == l
	}
	lingers, last := f.lingers(m, now), f.last()
	if f.offer(m, now, s.opts.Heartbeat/2); lingers {
		l.holdLocked(f)
	}
	f.watch(f.last() > last, now)
	if f.phase != searching && !s.farBehind(f) {
		f.behindAt = time.Time{}
	}
	s.scheduleLocked(f, now)
}

func (s *Sender) farBehind(f *follower) bool { return f.acked.index+s.opts.FarBehind < f.commit }

// FarBehind reports whether a follower is known to lack more than Options.FarBehind committed entries.
func (s *Sender) FarBehind(shard, replica uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.findLocked(shard, replica)
	return f != nil && s.farBehind(f)
}

// Has reports whether a follower has acknowledged the entries up to an index in a term. It is also true once this host
// has led in a later term, because the follower will then get no more messages of that term.
func (s *Sender) Has(shard, replica, term, index uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.findLocked(shard, replica)
	return f != nil && (f.term > term || f.term == term && f.acked.index >= index)
}

// scheduleLocked gives a follower a turn on its lane if there is something to send, unless the follower gathers.
func (s *Sender) scheduleLocked(f *follower, now time.Time) (gathers bool) {
	entries := f.hasPiece(s.opts.WindowPieces)
	if f.queued || !f.due && !entries {
		return false
	}
	if entries && s.gathersLocked(f, now) {
		return true
	}
	f.queued, f.gathering.until = true, time.Time{}
	f.lane.ready = append(f.lane.ready, f)
	f.lane.signalLocked()
	return false
}

// needlessLocked says whether a message is a plain heartbeat to a follower that has just taken entries.
//
// "Just" means within half a heartbeat interval. The entries have shown that the leader is alive.
func (s *Sender) needlessLocked(m *raftpb.Message, now time.Time) bool {
	if m.Type != raftpb.Heartbeat || m.Hint != 0 || m.HintHigh != 0 {
		return false
	}
	f := s.findLocked(m.ShardID, m.To)
	return f != nil && f.term == m.Term && f.level() && now.Sub(f.reachedAt) < s.opts.Heartbeat/2
}

// Received looks at a message from another host, and reports whether the engine is to get it.
//
// The engine never gets a follower's RateLimit: the engine would refuse every proposal for ten election timeouts or
// more. That follower is sent no entries instead, until it reports less.
func (s *Sender) Received(m *raftpb.Message) (forEngine bool) {
	if m.Type == raftpb.Propose || m.Type == raftpb.ReadIndex {
		s.asked(m)
	}
	if m.Type != raftpb.ReplicateResp && m.Type != raftpb.HeartbeatResp && m.Type != raftpb.RateLimit {
		return true
	}
	forEngine = m.Type != raftpb.RateLimit
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	f := s.findLocked(m.ShardID, m.From)
	if f == nil || f.lane == nil || f.term != m.Term || f.leader != m.To {
		return forEngine
	}
	f.activeAt = now
	switch {
	case m.Type == raftpb.HeartbeatResp:
	case m.Type == raftpb.RateLimit:
		// The engine subtracts unsigned sizes, and the result wraps if the follower has applied all it can.
		f.paused = m.Hint > BacklogBytes && m.Hint <= math.MaxInt64
	case m.Reject:
		forEngine = f.rejected(m.LogIndex)
	default:
		f.takeAnswer(m.LogIndex, now)
	}
	if f.phase != searching && s.farBehind(f) && now.Sub(f.advancedAt) < stallLimit {
		f.behindAt = now
	}
	s.scheduleLocked(f, now)
	return forEngine
}

// takeAnswer takes the follower's word that its log matches up to index.
func (f *follower) takeAnswer(index uint64, now time.Time) {
	advanced, arrived := f.accepted(index)
	if advanced {
		f.advancedAt = now
	}
	if !arrived.at.IsZero() {
		f.reachedAt = arrived.at
		f.lane.arrivedLocked(arrived, now)
	}
}

// SendingState notes that a part of a whole state is sent to a follower.
func (s *Sender) SendingState(shard, replica uint64) {
	now := time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.ensureLocked(shard, replica, now).behindAt = now
}

// CatchingUp says whether a follower of the shard receives a whole state, or is far behind and advances. A cut of
// the log would cost that follower a whole state.
func (s *Sender) CatchingUp(shard uint64) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.ContainsFunc(s.followers[shard], func(f *follower) bool {
		return time.Since(f.behindAt) < catchUpMemory
	})
}

// sweepLocked drops, now and then, the followers that left or have another leader.
func (s *Sender) sweepLocked(now time.Time) {
	if now.Sub(s.sweptAt) >= forgetAfter {
		s.sweptAt = now
		s.dropLocked(func(f *follower) bool { return now.Sub(f.activeAt) >= forgetAfter })
	}
}

func (s *Sender) dropLocked(gone func(*follower) bool) {
	for shard, fs := range s.followers {
		if s.followers[shard] = slices.DeleteFunc(fs, gone); len(s.followers[shard]) == 0 {
			delete(s.followers, shard)
		}
	}
}

// messageLocked makes a follower's next message; false if there is none. It releases mu while it reads the log.
func (s *Sender) messageLocked(f *follower, now time.Time) (raftpb.Message, bool) {
	d, ok := f.next(s.opts.WindowPieces)
	if !ok {
		return raftpb.Message{}, false
	}
	if d.readTerm || d.readTo != 0 {
		was := *f
		s.mu.Unlock()
		err := s.complete(&d, was.shard, was.leader)
		s.mu.Lock()
		if f.lane != was.lane || f.term != was.term || f.phase != was.phase || f.sent != was.sent {
			return raftpb.Message{}, false
		}
		if err != nil {
			// The log was cut. The engine learns that by the next rejection, and sends a whole state.
			f.restart(searching)
			return raftpb.Message{}, false
		}
	}
	m := raftpb.Message{
		Type: raftpb.Replicate, ShardID: f.shard, From: f.leader, To: f.id, Term: f.term,
		LogIndex: d.after.index, LogTerm: d.after.term, Entries: d.entries, Commit: f.commit,
	}
	f.lane.written += m.SizeUpperLimit()
	f.sending(d, now, f.lane.written)
	f.notices.held = false
	return m, true
}

// maxPieceEntries bounds a read of the log, which allocates for every entry that is asked for.
const maxPieceEntries = 1024

// complete reads what a draft lacks.
func (s *Sender) complete(d *draft, shard, replica uint64) (err error) {
	if d.readTerm {
		if d.after.term, err = s.opts.Log.Term(shard, replica, d.after.index); err != nil {
			return err
		}
	}
	if d.readTo != 0 {
		last := min(d.readTo, d.after.index+maxPieceEntries)
		d.entries, err = s.opts.Log.Entries(shard, replica, d.after.index+1, last, pieceBytes)
	}
	return err
}
