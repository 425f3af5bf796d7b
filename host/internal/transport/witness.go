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
	"github.com/tierq/tierq/internal/network"
	"github.com/tierq/tierq/internal/waitlock"
	"github.com/tierq/tierq/queue"
)

// witnessTransport holds entries back from a witness until the other full replica has them, as long as that replica is
// in sync.
//
// In a shard of two full replicas and a witness, the leader and the witness are a majority. The witness gets no bodies,
// so it is usually the faster follower. If the leader were then lost, the witness would rightly refuse its vote to the
// other full replica, which lacks committed entries. The shard would stand still until the leader is back. With this
// rule, both full replicas have every entry that the witness has, so either can lead without the other.
//
// If the other full replica is out of sync, the witness gets the entries at once, and the shard goes on with the leader
// and the witness. Raft allows any message to be late, so holding one back is safe.
type witnessTransport struct {
	raftio.ITransport
	transport *Factory
}

// GetConnection implements raftio.ITransport.
func (t *witnessTransport) GetConnection(ctx context.Context, target string) (raftio.IConnection, error) {
	loss := &lossWatch{}
	conn, err := t.ITransport.GetConnection(network.WithDialHook(ctx, loss.dialled), target)
	if err != nil {
		return nil, err
	}
	c := newWitnessConn(t.transport, conn)
	c.loss = loss
	return c, nil
}

func newWitnessConn(t *Factory, conn raftio.IConnection) *witnessConn {
	c := &witnessConn{t: t, conn: conn, loss: &lossWatch{}, held: make(map[uint64][]raftpb.Message)}
	c.ctx, c.cancel = context.WithCancel(t.Tasks.Context())
	return c
}

// maxHeld bounds the messages that are held back for one shard. Further ones are dropped, and Raft sends them again.
const maxHeld = 4096

var errConnClosed = errors.New("the connection is closed")

// witnessConn is one connection of a witnessTransport. The engine uses it from one goroutine. Held messages are sent by
// other goroutines, which end with Close.
type witnessConn struct {
	t      *Factory
	ctx    context.Context
	cancel context.CancelFunc
	tasks  sync.WaitGroup
	loss   *lossWatch

	sendMu waitlock.Mutex // is held while a batch is sent, and guards the next two fields
	conn   raftio.IConnection
	closed bool

	mu sync.Mutex
	// held has the waiting messages of each shard, in order. For each shard in the map, one goroutine runs c.release.
	held   map[uint64][]raftpb.Message
	header raftpb.MessageBatch // the fields of this host's batches, without messages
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

// SendMessageBatch implements raftio.IConnection. It also runs the other checks on outgoing messages.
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

// hold queues the messages of a batch that must wait, and returns the others. The second result reports whether it
// queued any. If it queued none, the first result is nil, and the caller sends the whole batch.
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

// toWitness reports whether a message goes to a witness.
func (f *Factory) toWitness(m *raftpb.Message) bool {
	p, ok := f.roster.Placement(m.ShardID)
	if !ok {
		return false
	}
	r, ok := p.Replica(queue.ReplicaID(m.To))
	return ok && r.Birth == catalog.BirthWitness
}

// lastOf returns the index of a Replicate message's last entry.
func lastOf(m *raftpb.Message) uint64 { return m.LogIndex + uint64(len(m.Entries)) }

// holdOne queues a Replicate for a witness, and returns true. It returns false if the message may go now: no earlier
// message of the shard waits, and this host and all in-sync followers have its entries on disk.
func (c *witnessConn) holdOne(m *raftpb.Message, batch raftpb.MessageBatch) bool {
	c.lookForLoss()
	c.mu.Lock()
	defer c.mu.Unlock()
	queued, waits := c.held[m.ShardID]
	free := !waits && c.t.trySendToWitness(m)
	// A host that is stopping drops the message. Its followers seem out of sync only because it has closed their report
	// streams, and they get no more entries, so the witness must not get ahead of them.
	stops := c.t.Tasks.Stopped()
	if free && !stops {
		return false
	}
	if stops || len(queued) >= maxHeld {
		return true // The message is dropped.
	}
	kept := *m
	kept.Entries = slices.Clone(m.Entries)
	c.held[m.ShardID] = append(queued, kept)
	c.header = raftpb.MessageBatch{
		DeploymentId: batch.DeploymentId, SourceAddress: batch.SourceAddress, BinVer: batch.BinVer,
	}
	if !waits {
		c.tasks.Go(func() { c.release(c.ctx, kept.ShardID) })
	}
	return true
}

// witnessPause is how long entries that are committed without the witness are gathered for it. The witness then costs
// one message, one fsync and one response in that time, instead of two of each for every entry.
const witnessPause = 20 * time.Millisecond

// release sends a shard's held messages in order, each as soon as the full replicas have its entries. It returns when
// none is left.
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
		c.awaitSuccessor(ctx, &first)
		c.pause(ctx, &first)
		err := ctx.Err() // A host that is stopping sends no message that still had to wait.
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

// awaitSuccessor waits while this host's links are bad, and a follower that could take over lacks a message's entries.
func (c *witnessConn) awaitSuccessor(ctx context.Context, m *raftpb.Message) {
	for began := time.Now(); ctx.Err() == nil; task.Pause(ctx, witnessPause) {
		if c.lookForLoss(); !c.t.tracker.AwaitsSuccessor(m.ShardID, m.Term, lastOf(m), time.Since(began)) {
			return
		}
	}
}

// pause waits for witnessPause if the full voters alone have committed a message's last entry, so that more entries
// gather.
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

// joined appends a Replicate to a list. If the message continues the list's last message, its entries are added to that
// message instead.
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

// take removes a shard's first held message, and the following ones that may go too. It returns them as one batch.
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
