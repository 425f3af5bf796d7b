package flow

import (
	"time"

	"github.com/lni/dragonboat/v4/raftpb"
)

// The engine tells each commit in a message without entries, a notice, which the follower answers. That doubles the
// messages of a small command. The next entries carry the commit too, so a notice lingers if entries are expected.
// A lone shard's notices do not linger: its followers then apply while the client prepares the next publish.

const (
	// noticeLinger bounds the wait of a notice.
	noticeLinger = 10 * time.Millisecond
	// waitingFor is how long a follower gets its notices at once after it has proposed or read. Its callers wait for
	// its apply.
	waitingFor = 2 * time.Second
)

// notices decides whether one follower's notice lingers.
type notices struct {
	offeredAt time.Time // of the last notice; zero once entries have followed it
	expected  bool      // entries followed the last notice within noticeLinger
	askedAt   time.Time // when the follower last proposed or read
	held      bool      // a notice is owed
	listed    bool      // in lane.lingering
}

// traffic knows whether several shards send entries.
type traffic struct {
	shard    uint64    // of the last entries
	switchAt time.Time // when entries last followed those of another shard
}

// several takes an offer, and reports whether several shards have sent entries within noticeLinger.
func (t *traffic) several(m *raftpb.Message, now time.Time) bool {
	if len(m.Entries) > 0 && m.ShardID != t.shard {
		t.shard, t.switchAt = m.ShardID, now
	}
	return now.Sub(t.switchAt) < noticeLinger
}

// lingers takes an offer, before progress does, and reports whether the offer is a notice that should wait.
func (f *follower) lingers(m *raftpb.Message, now time.Time) bool {
	n := &f.notices
	if len(m.Entries) > 0 {
		if !n.offeredAt.IsZero() {
			n.expected, n.offeredAt = now.Sub(n.offeredAt) < noticeLinger, time.Time{}
		}
		return false
	}
	if m.Commit <= f.commit {
		return false
	}
	n.offeredAt = now
	return n.expected && !f.due && f.phase == streaming && f.sent.index >= max(f.last(), m.LogIndex) &&
		now.Sub(n.askedAt) >= waitingFor
}

// holdLocked owes f a notice, which the lane's timer sends unless another message does.
func (l *lane) holdLocked(f *follower) {
	f.due, f.notices.held = false, true
	if f.notices.listed {
		return
	}
	f.notices.listed = true
	if l.lingering = append(l.lingering, f); len(l.lingering) == 1 {
		time.AfterFunc(noticeLinger, l.release)
	}
}

func (l *lane) release() {
	l.s.mu.Lock()
	defer l.s.mu.Unlock()
	for _, f := range l.lingering {
		f.notices.listed = false
		l.s.releaseLocked(f)
	}
	clear(l.lingering)
	l.lingering = l.lingering[:0]
}

func (s *Sender) releaseLocked(f *follower) {
	if f.notices.held {
		f.notices.held, f.due = false, true
		s.scheduleLocked(f)
	}
}

// asked takes a follower's proposal or read.
func (s *Sender) asked(m *raftpb.Message) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if f := s.findLocked(m.ShardID, m.From); f != nil {
		f.notices.askedAt = time.Now()
		s.releaseLocked(f)
	}
}
