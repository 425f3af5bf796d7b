package transport

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/internal/waitlock"
	"github.com/tierq/tierq/queue"
)

type witnessTransport struct {
	raftio.ITransport
	transport *Factory
}

// GetConnection implements raftio.ITransport.
func (t *witnessTransport) GetConnection(ctx context.Context, target string) (raftio.IConnection, error) {
	conn, err := t.ITransport.GetConnection(ctx, target)
	if err != nil {
		return nil, err
	}
	return newWitnessConn(t.transport, conn), nil
}

func newWitnessConn(t *Factory, conn raftio.IConnection) *witnessConn {
	c := &witnessConn{t: t, conn: conn, held: make(map[uint64][]raftpb.Message)}
	c.ctx, c.cancel = context.WithCancel(t.Tasks.Context())
	return c
}

// maxHeld bounds the messages that are held for one shard; beyond it they are dropped, and Raft sends again.
const maxHeld = 4096

var errConnClosed = errors.New("the connection is closed")

// witnessConn is one connection. The engine uses it from one goroutine; what was held is sent from others, which end
// with Close.
type witnessConn struct {
	t      *Factory
	ctx    context.Context
	cancel context.CancelFunc
	tasks  sync.WaitGroup

	sendMu waitlock.Mutex // held while something is sent
	conn   raftio.IConnection
	closed bool

	mu     sync.Mutex
	held   map[uint64][]raftpb.Message // by shard, in order; a key means that a goroutine waits for its first
	header raftpb.MessageBatch         // what batches of this host look like, without messages
}

// Close implements raftio.IConnection.
func (c *witnessConn) Close() {
	c.cancel()
	c.sendMu.Lock()
	c.closed = true
	c.conn.Close()
	c.sendMu.Unlock()
	c.tasks.Wait()
}

// SendMessageBatch implements raftio.IConnection.
func (c *witnessConn) SendMessageBatch(batch raftpb.MessageBatch) error {
	if batch.Requests = c.t.withoutEarlyRemovals(c.t.withoutUnsaved(batch.Requests)); len(batch.Requests) == 0 {
		return nil
	}
	c.t.quiescer.Sent(batch)
	c.t.elections.Sent(batch.Requests)
	if rest, some := c.hold(batch); some {
		if len(rest) == 0 {
			return nil
		}
		batch.Requests = rest
	}
	return c.send(batch)
}

func (c *witnessConn) send(batch raftpb.MessageBatch) error {
	c.sendMu.Lock()
	defer c.sendMu.Unlock()
	if c.closed {
		return errConnClosed
	}
	return c.conn.SendMessageBatch(batch)
}

// hold keeps the messages back that must wait, and returns the others; some says whether it kept any.
func (c *witnessConn) hold(batch raftpb.MessageBatch) (rest []raftpb.Message, some bool) {
	for i := range batch.Requests {
		m := &batch.Requests[i]
		if m.Type != raftpb.Replicate || !c.t.toWitness(m) || !c.holdOne(m, batch) {
			if some {
				rest = append(rest, *m)
			}
			continue
		}
		if !some {
			rest, some = append(make([]raftpb.Message, 0, len(batch.Requests)), batch.Requests[:i]...), true
		}
	}
	return rest, some
}

// toWitness says whether a message goes to a witness.
func (f *Factory) toWitness(m *raftpb.Message) bool {
	p, ok := f.roster.Placement(m.ShardID)
	if !ok {
		return false
	}
	r, ok := p.Replica(queue.ReplicaID(m.To))
	return ok && r.Birth == catalog.BirthWitness
}

// lastOf is the index of a message's last entry.
func lastOf(m *raftpb.Message) uint64 { return m.LogIndex + uint64(len(m.Entries)) }

// holdOne holds a message unless nothing waits before it, this host's disk has its entries, and no other full replica that
// is in sync lacks them.
func (c *witnessConn) holdOne(m *raftpb.Message, batch raftpb.MessageBatch) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	queued, waits := c.held[m.ShardID]
	free := !waits && c.t.trySendToWitness(m)
	// A host that stops ends its reports, so that the full replicas seem out of sync, and sends those no more entries.
	stops := c.t.Tasks.Stopped()
	if free && !stops {
		return false
	}
	if stops || len(queued) >= maxHeld {
		return true // dropped
	}
	kept := *m
	kept.Entries = slices.Clone(m.Entries)
	c.held[m.ShardID] = append(queued, kept)
	c.header = raftpb.MessageBatch{DeploymentId: batch.DeploymentId, SourceAddress: batch.SourceAddress, BinVer: batch.BinVer}
	if !waits {
		c.tasks.Go(func() { c.release(c.ctx, kept.ShardID) })
	}
	return true
}

// witnessPause is how long a witness is not told what is committed without it: it then costs one message, one sync and one answer
// in that time, not two of each for every entry.
const witnessPause = 20 * time.Millisecond

// release sends what is held for a shard, in order, as the other full replicas get it, and not more often than needed.
func (c *witnessConn) release(ctx context.Context, shard uint64) {
	for {
		c.mu.Lock()
		queued := c.held[shard]
		if len(queued) == 0 {
			delete(c.held, shard)
			c.mu.Unlock()
			return
		}
		first := queued[0]
		c.mu.Unlock()
		c.t.awaitSaved(ctx, &first)
		c.t.tracker.Await(ctx, shard, first.Term, lastOf(&first), true)
		c.pause(ctx, &first)
		err := ctx.Err() // at the end of the host nothing is let go that still had to wait
		if err == nil {
			err = c.send(c.take(shard))
		}
		if err != nil {
			c.mu.Lock()
			delete(c.held, shard)
			c.mu.Unlock()
			return
		}
	}
}

// pause waits while a message's last entry needs no vote of the witness: enough other voters have it on disk.
func (c *witnessConn) pause(ctx context.Context, m *raftpb.Message) {
	p, _ := c.t.roster.Placement(m.ShardID)
	voters := 0
	for _, r := range p.Replicas {
		if r.Votes() {
			voters++
		}
	}
	have := 1 + c.t.tracker.CountDurable(m.ShardID, m.Term, lastOf(m), func(id uint64) bool {
		r, ok := p.Replica(queue.ReplicaID(id))
		return ok && id != m.From && r.Votes()
	})
	if have > voters/2 {
		task.Pause(ctx, witnessPause)
	}
}

// joined appends a message to those before it, as part of the last one where that has just what comes before.
func joined(ms []raftpb.Message, m raftpb.Message) []raftpb.Message {
	if n := len(ms); n > 0 {
		last := &ms[n-1]
		if last.To == m.To && last.From == m.From && last.Term == m.Term && m.LogIndex == lastOf(last) {
			last.Entries = append(last.Entries, m.Entries...)
			last.Commit = max(last.Commit, m.Commit)
			return ms
		}
	}
	return append(ms, m)
}

// take removes the first message and those behind it that need not wait either.
func (c *witnessConn) take(shard uint64) raftpb.MessageBatch {
	c.mu.Lock()
	defer c.mu.Unlock()
	queued := c.held[shard]
	c.t.tracker.SentToWitness(shard, queued[0].Term, lastOf(&queued[0]))
	n := 1
	for n < len(queued) && c.t.trySendToWitness(&queued[n]) {
		n++
	}
	batch := c.header
	for _, m := range queued[:n] {
		batch.Requests = joined(batch.Requests, m)
	}
	c.held[shard] = append(queued[:0:0], queued[n:]...)
	return batch
}
