package host

import (
	"context"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/lni/dragonboat/v4/config"
	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/host/raftnet"
	"github.com/tierq/tierq/internal/waitlock"
	"github.com/tierq/tierq/queue"
)

// transports makes the transport: raftnet, with TLS or over plain TCP in the engine's own format. One rule is added to either: a witness
// is not told of entries before the other full replica, as long as that one is in sync.
//
// In a shard of two full replicas and a witness, the leader and the witness are a majority, and the witness, whose
// entries are tiny, is usually the faster one. If the leader is then lost, the witness rightly refuses its vote to the
// other full replica, which lacks what the two had committed: the shard stands still until the leader is back. With
// the rule, what the witness has is on both full replicas' disks, so either can lead without the other. When the other
// full replica is out of sync (its connection broke, or it made no progress for copyTimeout), the witness is told at
// once, and the shard goes on with leader and witness.
//
// Raft allows any message to be late, so holding one back changes nothing that it relies on.
type transports struct {
	service
	engine   *engine
	disk     *disk
	journal  *datadir.Journal
	lineage  *ancestry
	peers    *peer.Peers
	roster   *fleetview.Roster
	copies   *copies
	sleep    *sleep
	waker    *waker
	inbound  *stateReceiver
	outbound *stateSender

	certificates certificates
}

// Create implements config.TransportFactory.
func (t *transports) Create(nhc config.NodeHostConfig, requests raftio.MessageHandler, chunks raftio.ChunkHandler) raftio.ITransport {
	t.engine.connect(requests, nhc.GetDeploymentID())
	gate := &gatekeeper{self: t.cfg.HostID, fleet: t.roster.FleetName, deployment: nhc.GetDeploymentID(), log: t.log}
	requests = gate.messages(t.copies.readMarks(t.paceMessages(t.waker.messages(t.sleep.messages(requests)))))
	chunks = gate.chunks(t.inbound.chunks(t.copies.noteInstalls(chunks)))
	var wire interface {
		raftnet.Wire
		LimitStreams(n int)
	}
	if t.cfg.TLS == nil {
		wire = raftnet.NewPlain(nhc.GetListenAddress(), t.log, requests, chunks)
	} else {
		wire = raftnet.New(raftnet.Options{
			Listen: nhc.GetListenAddress(), TLS: t.cfg.TLS, Logger: t.log,
			CheckSource: t.certificates.checkSource, CheckTarget: t.certificates.checkTarget,
		}, requests, chunks)
	}
	wire.SetScreen(gate.screen)
	// There is always room for the states of two hosts, so that none waits in a fleet of three.
	wire.LimitStreams(max(t.cfg.Memory.StateWorkers/2, 2*statesAtOnce))
	var under raftio.ITransport = wire
	if t.cfg.Faults != nil {
		under = t.cfg.Faults.Raft(t.cfg.HostID, under, t.roster.Book().HostAt)
	}
	under = &signingTransport{under, t.roster.FleetName}
	under = &greeting{under, t.roster.Book().OnlyHostAt, t.sleep.pulses.batch}
	under = &markingTransport{under, t.copies}
	under = &reconnecting{ITransport: under, ctx: t.tasks.Context(), process: t.processAt}
	t.sleep.pulses.transport, t.sleep.pulses.deployment = under, nhc.GetDeploymentID()
	under = t.engine.sender.Transport(under)
	under = &stateTransport{under, t.outbound}
	under = &holdingTransport{ITransport: under, transports: t}
	return &redialing{ITransport: under, ctx: t.tasks.Context(), process: t.processAt, now: time.Now, log: t.log}
}

// Validate implements config.TransportFactory.
func (t *transports) Validate(address string) bool { return checkAddress(0, "Raft", address) == nil }

// processAt names the process that has last reported from a Raft address; 0: none has. The name also changes when the
// host is found again after its address has led elsewhere, so that all connections are dialled anew.
func (t *transports) processAt(address string) uint64 {
	id, ok := t.roster.Book().HostAt(address)
	if !ok {
		return 0
	}
	return t.peers.Process(id) + t.peers.Detours(id)
}

type holdingTransport struct {
	raftio.ITransport
	transports *transports
}

// GetConnection implements raftio.ITransport.
func (t *holdingTransport) GetConnection(ctx context.Context, target string) (raftio.IConnection, error) {
	conn, err := t.ITransport.GetConnection(ctx, target)
	if err != nil {
		return nil, err
	}
	return newHoldingConn(t.transports, conn), nil
}

func newHoldingConn(t *transports, conn raftio.IConnection) *holdingConn {
	c := &holdingConn{t: t, conn: conn, held: make(map[uint64][]raftpb.Message)}
	c.ctx, c.cancel = context.WithCancel(t.tasks.Context())
	return c
}

// maxHeld bounds the messages that are held for one shard; beyond it they are dropped, and Raft sends again.
const maxHeld = 4096

var errConnClosed = errors.New("the connection is closed")

// holdingConn is one connection. The engine uses it from one goroutine; what was held is sent from others, which end
// with Close.
type holdingConn struct {
	t      *transports
	ctx    context.Context
	cancel context.CancelFunc
	tasks  sync.WaitGroup

	sendMu waitlock.Mutex // held while something is sent
	conn   raftio.IConnection
	closed bool

	mu   sync.Mutex
	held map[uint64][]raftpb.Message // by shard, in order; a key means that a goroutine waits for its first
	like raftpb.MessageBatch         // what batches of this host look like, without messages
}

// Close implements raftio.IConnection.
func (c *holdingConn) Close() {
	c.cancel()
	c.sendMu.Lock()
	c.closed = true
	c.conn.Close()
	c.sendMu.Unlock()
	c.tasks.Wait()
}

// SendMessageBatch implements raftio.IConnection.
func (c *holdingConn) SendMessageBatch(batch raftpb.MessageBatch) error {
	if batch.Requests = c.t.withoutEarlyRemovals(c.t.withoutUnsaved(batch.Requests)); len(batch.Requests) == 0 {
		return nil
	}
	c.t.sleep.sent(batch)
	c.t.outrunCandidates(batch.Requests)
	if rest, some := c.hold(batch); some {
		if len(rest) == 0 {
			return nil
		}
		batch.Requests = rest
	}
	return c.send(batch)
}

func (c *holdingConn) send(batch raftpb.MessageBatch) error {
	c.sendMu.Lock()
	defer c.sendMu.Unlock()
	if c.closed {
		return errConnClosed
	}
	return c.conn.SendMessageBatch(batch)
}

// hold keeps the messages back that must wait, and returns the others; some says whether it kept any.
func (c *holdingConn) hold(batch raftpb.MessageBatch) (rest []raftpb.Message, some bool) {
	for i := range batch.Requests {
		m := &batch.Requests[i]
		if m.Type != raftpb.Replicate || !c.t.toWitness(m) || !c.keep(m, batch) {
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
func (t *transports) toWitness(m *raftpb.Message) bool {
	p, ok := t.roster.Placement(m.ShardID)
	if !ok {
		return false
	}
	r, ok := p.Replica(queue.ReplicaID(m.To))
	return ok && r.Birth == catalog.BirthWitness
}

// lastOf is the index of a message's last entry.
func lastOf(m *raftpb.Message) uint64 { return m.LogIndex + uint64(len(m.Entries)) }

// keep holds a message unless nothing waits before it, this host's disk has its entries, and no other full replica that
// is in sync lacks them.
func (c *holdingConn) keep(m *raftpb.Message, batch raftpb.MessageBatch) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	queued, waits := c.held[m.ShardID]
	free := !waits && c.t.mayTell(m)
	// A host that stops ends its reports, so that the full replicas seem out of sync, and sends those no more entries.
	stops := c.t.tasks.Stopped()
	if free && !stops {
		return false
	}
	if stops || len(queued) >= maxHeld {
		return true // dropped
	}
	kept := *m
	kept.Entries = slices.Clone(m.Entries)
	c.held[m.ShardID] = append(queued, kept)
	c.like = raftpb.MessageBatch{DeploymentId: batch.DeploymentId, SourceAddress: batch.SourceAddress, BinVer: batch.BinVer}
	if !waits {
		c.tasks.Go(func() { c.release(c.ctx, kept.ShardID) })
	}
	return true
}

// witnessPause is how long a witness is not told what is committed without it: it then costs one message, one sync and one answer
// in that time, not two of each for every entry.
const witnessPause = 20 * time.Millisecond

// release sends what is held for a shard, in order, as the other full replicas get it, and not more often than needed.
func (c *holdingConn) release(ctx context.Context, shard uint64) {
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
		c.t.copies.await(ctx, shard, first.Term, lastOf(&first), true)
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
func (c *holdingConn) pause(ctx context.Context, m *raftpb.Message) {
	p, _ := c.t.roster.Placement(m.ShardID)
	voters := 0
	for _, r := range p.Replicas {
		if r.Votes() {
			voters++
		}
	}
	have := 1 + c.t.copies.voters(m.ShardID, m.Term, lastOf(m), func(id uint64) bool {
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
func (c *holdingConn) take(shard uint64) raftpb.MessageBatch {
	c.mu.Lock()
	defer c.mu.Unlock()
	queued := c.held[shard]
	c.t.copies.tell(shard, queued[0].Term, lastOf(&queued[0]))
	n := 1
	for n < len(queued) && c.t.mayTell(&queued[n]) {
		n++
	}
	batch := c.like
	for _, m := range queued[:n] {
		batch.Requests = joined(batch.Requests, m)
	}
	c.held[shard] = append(queued[:0:0], queued[n:]...)
	return batch
}
