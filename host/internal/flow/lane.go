package flow

import (
	"context"
	"sync"
	"time"

	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/raftpb"
)

// maxProposalBytes bounds the forwarded proposals that wait on a lane. More are dropped, as by the engine's queue.
const maxProposalBytes = 64 << 20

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
// entries and forwarded proposals on a connection of their own, one piece for each follower in turn.
type lane struct {
	s       *Sender
	control raftio.IConnection
	urgent  []raftpb.Message // reused by SendMessageBatch
	wake    chan struct{}
	cancel  context.CancelFunc
	task    sync.WaitGroup

	// Guarded by Sender.mu.
	envelope      raftpb.MessageBatch // without messages
	ready         []*follower
	lingering     []*follower // a timer runs while there are any
	proposals     []raftpb.Message
	proposalBytes int
	failed        error
}

// SendMessageBatch implements raftio.IConnection. Calls must not overlap. The error may be that of earlier entries.
func (l *lane) SendMessageBatch(batch raftpb.MessageBatch) error {
	if err := l.sort(batch); err != nil || len(l.urgent) == 0 {
		return err
	}
	defer clear(l.urgent)
	batch.Requests = l.urgent
	return l.control.SendMessageBatch(batch)
}

// sort queues the messages that carry bodies, and leaves the others in l.urgent.
func (l *lane) sort(batch raftpb.MessageBatch) error {
	s, now := l.s, time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.sweepLocked(now)
	l.envelope, l.urgent = batch, l.urgent[:0]
	l.envelope.Requests = nil
	for i := range batch.Requests {
		switch m := &batch.Requests[i]; {
		case m.Type == raftpb.Replicate && s.opts.IsFull(m.ShardID, m.To):
			s.offerLocked(l, m, now)
		case m.Type != raftpb.Propose:
			l.urgent = append(l.urgent, *m)
		case l.proposalBytes < maxProposalBytes:
			l.proposals = append(l.proposals, *m)
			l.proposalBytes += sizeOf(m.Entries)
			l.signal()
		}
	}
	return l.failed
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
	defer conn.Close()
	var batch raftpb.MessageBatch
	for err == nil {
		if batch = l.take(batch.Requests[:0]); len(batch.Requests) == 0 {
			err = l.await(ctx)
		} else if err = ctx.Err(); err == nil {
			err = conn.SendMessageBatch(batch)
			clear(batch.Requests)
		}
	}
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
	s, now := l.s, time.Now()
	s.mu.Lock()
	defer s.mu.Unlock()
	for before := l.proposalBytes; len(l.proposals) > 0 && before-l.proposalBytes < pieceBytes; {
		m := pop(&l.proposals)
		l.proposalBytes -= sizeOf(m.Entries)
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
		s.scheduleLocked(f)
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
