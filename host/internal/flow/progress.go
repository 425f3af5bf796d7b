package flow

import (
	"time"

	"github.com/lni/dragonboat/v4/raftpb"
)

const (
	// pieceBytes bounds the entries of one message. A larger entry travels alone.
	pieceBytes = 256 << 10
	// windowBytes is how much may be unacknowledged before no further piece is sent to a follower.
	// Options.WindowPieces also limits the window, to 64 pieces, or to 16 in the profile many-shards.
	windowBytes = 8 << 20
)

// phase says how much a leader knows of a follower's log.
type phase uint8

const (
	// searching: no common entry is known. The engine's offers travel without entries, and the engine gets the
	// rejections, until the follower accepts an offer.
	searching phase = iota
	// streaming: entries are sent from follower.sent on.
	streaming
	// rewinding: a piece was lost. An empty message is sent at follower.acked; its answer arrives after the
	// rejections of all pieces that were still on their way.
	rewinding
)

// position names an entry. Term 0 means that the term must be looked up.
type position struct{ index, term uint64 }

// piece is an unacknowledged message.
type piece struct {
	last  position
	bytes int
}

// flight is a piece on its way to a follower.
type flight struct {
	piece
	at     time.Time
	offset int // lane.written, with this piece
}

// progress is what a leader knows of one follower in one term. It has no clock and does no I/O.
//
// Invariants: (1) acked.index <= sent.index; (2) inFlight covers the entries between them, in order; (3) tail
// follows base without a gap; (4) tail holds committed entries only if they are unsent and below gatherBytes, so the
// engine keeps nearly the same bodies in memory.
type progress struct {
	leader, term uint64
	phase        phase

	offered position // where the engine's last message began
	commit  uint64
	base    position
	tail    []raftpb.Entry

	acked, sent   position
	inFlight      []flight
	inFlightBytes int

	due    bool // a message is to be sent even if it can carry no entries
	sentAt time.Time
	paused bool // the follower reports too much unapplied log
}

// offer takes a Replicate message of the engine. While the window is full, an empty message is sent once in
// probeEvery: the answer shows whether pieces were lost. The engine repeats its offers with every heartbeat until the
// follower has everything, so no timer is needed.
func (p *progress) offer(m *raftpb.Message, now time.Time, probeEvery time.Duration) {
	p.offered, p.commit = position{m.LogIndex, m.LogTerm}, max(p.commit, m.Commit)
	p.extendTail(sendable(m))
	upToDate := p.phase == streaming && p.sent.index >= p.last()
	p.due = p.due || p.phase == searching || upToDate || now.Sub(p.sentAt) >= probeEvery
}

// extendTail keeps the offered entries that are still needed. Entries of tail are never overwritten: messages share
// them.
func (p *progress) extendTail(after position, entries []raftpb.Entry) {
	if after.index < p.base.index || after.index > p.tailEnd() || len(p.tail) == 0 {
		p.base, p.tail = after, nil
	}
	if known := p.tailEnd() - after.index; known < uint64(len(entries)) {
		p.tail = append(p.tail, entries[known:]...)
	}
	p.trimTail()
}

func (p *progress) trimTail() {
	upTo := min(p.commit, p.tailEnd())
	if p.level() && p.unsentBytes() < gatherBytes {
		upTo = min(upTo, p.sent.index)
	}
	if upTo > p.base.index {
		n := upTo - p.base.index
		p.base = position{upTo, p.tail[n-1].Term}
		p.tail = append([]raftpb.Entry(nil), p.tail[n:]...) // a copy lets go of the committed bodies
	}
}

// level says whether the follower takes entries, and needs none from the log.
func (p *progress) level() bool {
	return p.phase == streaming && !p.paused && p.sent.index >= p.base.index && p.commit <= p.tailEnd()
}

// unsentBytes is the size of the entries that a level follower has not been sent.
func (p *progress) unsentBytes() int {
	return sizeOf(p.tail[min(p.sent.index, p.tailEnd())-p.base.index:])
}

func (p *progress) tailEnd() uint64 { return p.base.index + uint64(len(p.tail)) }

// last is the greatest index that the leader is known to have.
func (p *progress) last() uint64 { return max(p.commit, p.tailEnd()) }

// accepted takes the follower's word that its log matches up to index, and reports whether that is news.
// arrived is the last piece that the word covers, if any.
func (p *progress) accepted(index uint64) (advanced bool, arrived flight) {
	if index < p.acked.index {
		return false, flight{}
	}
	advanced = index > p.acked.index
	for len(p.inFlight) > 0 && p.inFlight[0].last.index <= index {
		arrived = pop(&p.inFlight)
		p.acked = arrived.last
		p.inFlightBytes -= arrived.bytes
	}
	if p.acked.index < index {
		p.acked = position{index: index}
	}
	if p.sent.index < index {
		p.sent = p.acked
	}
	p.phase = streaming
	return advanced, arrived
}

// rejected takes the rejection of a message that began after index, and reports whether the engine must see it.
// The engine would answer a lost piece by reading the whole backlog again.
func (p *progress) rejected(index uint64) (forEngine bool) {
	if p.phase == streaming && index > p.acked.index {
		p.restart(rewinding)
		p.due = true
	}
	return p.phase == searching
}

// restart forgets what is on its way.
func (p *progress) restart(next phase) {
	p.phase, p.sent, p.inFlight, p.inFlightBytes, p.due = next, p.acked, nil, 0, false
}

// hasPiece says whether entries are to be sent now.
func (p *progress) hasPiece(windowPieces int) bool {
	return p.phase == streaming && !p.paused && p.sent.index < p.last() &&
		p.inFlightBytes < windowBytes && len(p.inFlight) < windowPieces
}

// draft is a message that may still need the log.
type draft struct {
	after    position
	entries  []raftpb.Entry
	readTerm bool   // after.term must be read
	readTo   uint64 // if not 0, entries must be read, up to this index at most
}

// next drafts the next message; false if there is none.
func (p *progress) next(windowPieces int) (draft, bool) {
	withEntries := p.hasPiece(windowPieces)
	if !withEntries && !p.due {
		return draft{}, false
	}
	if p.phase == searching {
		return draft{after: p.offered}, true
	}
	d := draft{after: p.sent}
	inTail := p.base.index <= p.sent.index && p.sent.index <= p.tailEnd()
	var rest []raftpb.Entry
	if inTail {
		n := p.sent.index - p.base.index
		d.after.term, rest = p.base.term, p.tail[n:]
		if n > 0 {
			d.after.term = p.tail[n-1].Term
		}
	}
	d.readTerm = !inTail && d.after.term == 0
	switch {
	case withEntries && len(rest) > 0:
		d.entries = firstPiece(rest)
	case withEntries && p.sent.index < p.commit:
		d.readTo = p.commit
	case withEntries, d.readTerm && p.sent.index > p.commit:
		// The engine's queue dropped an offer of uncommitted entries. A rejection makes the engine repeat it.
		p.restart(searching)
		return draft{after: p.offered}, true
	}
	return d, true
}

// sending notes that a completed draft is sent, and will end at an offset of its lane.
func (p *progress) sending(d draft, now time.Time, offset int) {
	p.due, p.sentAt = false, now
	if p.phase == searching {
		return
	}
	p.sent = d.after
	if n := len(d.entries); n > 0 {
		bytes := sizeOf(d.entries)
		p.sent = position{d.entries[n-1].Index, d.entries[n-1].Term}
		p.inFlight = append(p.inFlight, flight{piece{p.sent, bytes}, now, offset})
		p.inFlightBytes += bytes
		p.trimTail()
	}
}

// firstPiece returns the leading entries that fit a piece, one at least.
func firstPiece(entries []raftpb.Entry) []raftpb.Entry {
	bytes := 0
	for i := range entries {
		if bytes += entries[i].SizeUpperLimit(); bytes > pieceBytes && i > 0 {
			return entries[:i:i]
		}
	}
	return entries[:len(entries):len(entries)]
}

func sizeOf(entries []raftpb.Entry) int { return int(raftpb.GetEntrySliceSize(entries)) }
