package flow

import (
	"context"
	"sync"
	"time"

	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/tierq/tierq/internal/waitlock"
)

const (
	// maxProposalBytes bounds the forwarded proposals that wait on a lane. More are dropped, as by the engine's queue.
	maxProposalBytes = 64 << 20
	// roomBytes of a connection may be on their way, and a write still finds room in the kernel's buffer.
	roomBytes = 32 << 10
)

// Transport returns under with a second connection, for entries, beside each connection that the engine asks for.
func (s *Sender) Transport(under raftio.ITransport) raftio.ITransport { return &transport{under, s} }

type transport struct {
	raftio.ITransport
	s *Sender
}

// GetConnection implements raftio.ITransport.
func (t *transport) GetConnection(ctx context.Context, target string) (raftio.IConnection, error) {
	control, err := t.ITransport.GetConnection(ctx, target)
	if err != nil {
		return nil, err
	}
	l := &lane{s: t.s, control: control, wake: make(chan struct{}, 1)}
	ctx, l.cancel = context.WithCancel(ctx)
	l.task.Go(func() {
		err := l.carry(ctx, t.ITransport, target)
		t.s.mu.Lock()
		defer t.s.mu.Unlock()
		l.failed = err
	})
	return l, nil
}

// lane is one of the engine's connections. The caller sends heartbeats, votes and answers at once. A goroutine sends
// entries and forwarded proposals on a connection of their own, one piece for each follower in turn. The caller sends
// small entries on that connection itself, if the write cannot block.
type lane struct {
	s       *Sender
	control raftio.IConnection
	urgent  []raftpb.Message // reused by SendMessageBatch
	wake    chan struct{}
	cancel  context.CancelFunc
	task    sync.WaitGroup

	writer waitlock.Mutex     // above Sender.mu
	data   raftio.IConnection // nil before the goroutine has connected, and after its end
	batch  []raftpb.Message   // reused

	// Guarded by Sender.mu.
	sorting       bool                // SendMessageBatch runs, and will see to what becomes ready
	written       int                 // bytes that were taken for the connection
	arrived       int                 // of those, what is known to have arrived
	answerTime    time.Duration       // how long the host takes to acknowledge a piece, on average
	envelope      raftpb.MessageBatch // without messages
	ready         []*follower
	lingering     []*follower // a timer runs while there are any
	proposals     []raftpb.Message
	proposalBytes int
	failed        error
}

// SendMessageBatch implements raftio.IConnection. Calls must not overlap. The error may be that of earlier entries.
func (l *lane) SendMessageBatch(batch raftpb.MessageBatch) error {
	small, err := l.sort(batch)
	if err == nil && small {
		err = l.sendSmall()
	}
	if err != nil || len(l.urgent) == 0 {
		return err
	}
	defer clear(l.urgent)
	batch.Requests = l.urgent
	return l.control.SendMessageBatch(batch)
}

// sendSmall sends what is ready, unless the goroutine has the connection or more has come meanwhile.
func (l *lane) sendSmall() error {
	if !l.writer.TryLock() {
		l.signal()
		return nil
	}
	defer l.writer.Unlock()
	l.s.mu.Lock()
	if l.data == nil || !l.smallLocked() {
		l.s.mu.Unlock()
		l.signal()
		return nil
	}
	batch := l.takeLocked(l.batch[:0])
	l.s.mu.Unlock()
	return l.write(batch)
}

// write needs l.writer.
func (l *lane) write(batch raftpb.MessageBatch) error {
	if l.batch = batch.Requests; len(l.batch) == 0 {
		return nil
	}
	defer clear(l.batch)
	return l.data.SendMessageBatch(batch)
}

// smallLocked says whether all that is ready is in memory, and fits the kernel's buffer.
func (l *lane) smallLocked() bool {
	bytes := l.written - l.arrived + l.proposalBytes
	for _, f := range l.ready {
		if bytes >= roomBytes || !f.level() || f.sent.index > f.tailEnd() {
			return false
		}
		bytes += new(raftpb.Message).SizeUpperLimit() + f.unsentBytes()
	}
	return bytes < roomBytes
}

// arrivedLocked takes the acknowledgement of a piece. One long pause must not spoil the average for long.
func (l *lane) arrivedLocked(piece flight, now time.Time) {
	l.arrived = max(l.arrived, piece.offset)
	l.answerTime += (min(now.Sub(piece.at), 5*gatherFor) - l.answerTime) / 8
}

// sort queues the messages that carry bodies, and leaves the others in l.urgent. If small is set, the caller must call
// sendSmall.
func (l *lane) sort(batch raftpb.MessageBatch) (small bool, err error) {
	s, now := l.s, time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sweepLocked(now)
	l.envelope, l.urgent = batch, l.urgent[:0]
	l.envelope.Requests, l.sorting = nil, true
	for i := range batch.Requests {
		switch m := &batch.Requests[i]; {
		case m.Type == raftpb.Replicate && s.opts.IsFull(m.ShardID, m.To):
			s.offerLocked(l, m, now)
		case s.needlessLocked(m, now):
		case m.Type == raftpb.Replicate && hasPlaceholder(m):
			// This host's catalog does not know the follower yet. The engine offers the entries again.
		case m.Type != raftpb.Propose:
			l.urgent = append(l.urgent, *m)
		case l.proposalBytes < maxProposalBytes:
			l.proposals = append(l.proposals, *m)
			l.proposalBytes += sizeOf(m.Entries)
		}
	}
	if l.sorting = false; len(l.ready)+len(l.proposals) > 0 {
		if small = l.smallLocked(); !small {
			l.signal()
		}
	}
	return small, l.failed
}

func (l *lane) signalLocked() {
	if !l.sorting {
		l.signal()
	}
}

func (l *lane) signal() {
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

// carry sends what is queued until ctx ends or the connection fails. It connects when it is first needed.
func (l *lane) carry(ctx context.Context, under raftio.ITransport, target string) error {
	if err := l.await(ctx); err != nil {
		return err
	}
	conn, err := under.GetConnection(ctx, target)
	if err != nil {
		return err
	}
	l.writer.Lock()
	defer l.writer.Unlock()
	for l.data = conn; err == nil; {
		if batch := l.take(l.batch[:0]); len(batch.Requests) == 0 {
			l.writer.Unlock()
			err = l.await(ctx)
			l.writer.Lock()
		} else if err = ctx.Err(); err == nil {
			err = l.write(batch)
		}
	}
	l.data = nil
	conn.Close()
	return err
}

func (l *lane) await(ctx context.Context) error {
	select {
	case <-l.wake:
		return nil
	case <-ctx.Done():
		return ctx.Err()
	}
}

// take fills a batch with about one piece of proposals and one of entries. An empty batch means that nothing waits.
func (l *lane) take(into []raftpb.Message) raftpb.MessageBatch {
	l.s.mu.Lock()
	defer l.s.mu.Unlock()
	return l.takeLocked(into)
}

func (l *lane) takeLocked(into []raftpb.Message) raftpb.MessageBatch {
	s, now := l.s, time.Now()
	for before := l.proposalBytes; len(l.proposals) > 0 && before-l.proposalBytes < pieceBytes; {
		m := pop(&l.proposals)
		l.proposalBytes -= sizeOf(m.Entries)
		l.written += m.SizeUpperLimit()
		into = append(into, m)
	}
	for bytes := 0; len(l.ready) > 0 && bytes < pieceBytes; {
		f := pop(&l.ready)
		if f.lane != l {
			continue
		}
		f.queued = false
		if m, ok := s.messageLocked(f, now); ok {
			into = append(into, m)
			bytes += m.SizeUpperLimit()
		}
		s.scheduleLocked(f, now)
	}
	batch := l.envelope
	batch.Requests = into
	return batch
}

// pop removes the first element of a queue. A queue that becomes empty keeps its array.
func pop[T any](queue *[]T) T {
	q := *queue
	first := q[0]
	clear(q[:1])
	if *queue = q[1:]; len(q) == 1 {
		*queue = q[:0]
	}
	return first
}

// Close implements raftio.IConnection. Queued messages are lost.
func (l *lane) Close() {
	l.cancel()
	l.control.Close()
	l.task.Wait()
	l.s.mu.Lock()
	defer l.s.mu.Unlock()
	l.s.dropLocked(func(f *follower) bool { return f.lane == l })
}
