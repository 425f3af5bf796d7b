package flow

import (
	"time"

	"github.com/lni/dragonboat/v4/raftpb"
)

// The engine tells each commit in a message without entries, a notice, which the follower answers. That doubles the
// messages of a small command. The next entries carry the commit too, so a notice lingers if entries are expected.

const (
	// noticeLinger bounds the wait of a notice.
	noticeLinger = 10 * time.Millisecond
	// waitingFor is how long a follower gets its entries and notices at once after it has proposed or read. Its
	// callers wait for its apply.
	waitingFor = 500 * time.Millisecond
)

// notices decides whether one follower's notice lingers.
type notices struct {
	offeredAt time.Time // of the last notice; zero once entries have followed it
	expected  bool      // entries followed the last notice within noticeLinger
	askedAt   time.Time // when the follower last proposed or read
	members   uint64    // the index of the last change of members
	held      bool      // a notice is owed
	listed    bool      // in lane.lingering
}

// lingers takes an offer, before progress does, and reports whether the offer is a notice that should wait.
func (f *follower) lingers(m *raftpb.Message, now time.Time) bool {
	n := &f.notices
	if len(m.Entries) > 0 {
		for i := range m.Entries {
			if m.Entries[i].IsConfigChange() {
				n.members = m.Entries[i].Index
			}
		}
		if !n.offeredAt.IsZero() {
			n.expected, n.offeredAt = now.Sub(n.offeredAt) < noticeLinger, time.Time{}
		}
		return false
	}
	if m.Commit <= f.commit {
		return false
	}
	n.offeredAt = now
	if f.commit < n.members { // A follower counts a new voter only from its commit on, and may need its vote.
		return false
	}
	return n.expected && !f.due && f.phase == streaming && f.sent.index >= max(f.last(), m.LogIndex) &&
		!f.waitsForApply(now)
}

// waitsForApply says whether the follower has lately proposed or read, as the home of a group does.
func (f *follower) waitsForApply(now time.Time) bool { return now.Sub(f.notices.askedAt) < waitingFor }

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
		s.scheduleLocked(f, time.Now())
	}
}

// asked takes a follower's proposal or read.
func (s *Sender) asked(m *raftpb.Message) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if f := s.findLocked(m.ShardID, m.From); f != nil {
		f.notices.askedAt = time.Now()
		s.releaseLocked(f)
		if f.gathering.listed {
			s.scheduleLocked(f, f.notices.askedAt)
		}
	}
}
