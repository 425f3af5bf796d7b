package transport

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/raftpb"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/engine"
	"github.com/tierq/tierq/host/internal/env"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/internal/logpin"
	"github.com/tierq/tierq/host/internal/quarantine"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/queue"
)

const (
	// SnapshotsAtOnce bounds the snapshots that are sent to one host at the same time. On a slow link, more would all
	// miss their deadlines, and begin again.
	SnapshotsAtOnce = 4
	// storedMessageBytes is about what a message takes in a snapshot beside its body, headers and key.
	storedMessageBytes = 64
	// surplusMemory is how long the estimate of a snapshot's size stays raised after a stream has exceeded it.
	surplusMemory = 10 * time.Minute
)

// SnapshotSender sends a queue's snapshot only if the receiver has the disk space for it, and cannot fetch the state
// instead.
//
// Dragonboat must not see a refusal. After any failed stream, it sends that host nothing, of any shard, for up to a
// second, and then tries again. So the stream is discarded here, and the follower's responses are kept from the engine
// until there is room. The engine treats the follower as switched off, and goes on sending it heartbeats.
type SnapshotSender struct {
	*env.Env
	engine        *engine.Engine
	peers         *peer.Peers
	roster        *fleetview.Roster
	standings     *quarantine.Table
	pins          *logpin.Table // the logs that are pinned for fetches
	wakeCatchUp   task.Signal
	minFetchBytes uint64
	slots         *snapshotSlots

	CanFetch func() bool // reports whether this host fetches and serves states; the owner sets it

	perHost sync.Map // Raft address → chan struct{}, with a token for each snapshot that is being sent
	waiting sync.Map // datadir.ReplicaKey → *task.Occasionally, for each follower whose snapshot is held back
	surplus sync.Map // shard → surplus
	granted sync.Map // shard → time.Time, since when a follower that cannot fetch has waited for a snapshot

	sentBytes atomic.Uint64
}

// surplus records by how many bytes a shard's snapshot was larger than estimated, and when. The estimate can be too low
// because it leaves out dedup ids and the state of groups.
type surplus struct {
	bytes uint64
	at    time.Time
}

// messageBytes estimates the size of the messages in a snapshot of this host's replica.
func (s *SnapshotSender) messageBytes(shard uint64) uint64 {
	reader, ok := s.engine.Reader(shard)
	if !ok {
		return 0
	}
	c := reader.Meta().Counters
	return c.Bytes + c.Messages*storedMessageBytes
}

// Size estimates the size of a snapshot of this host's replica.
func (s *SnapshotSender) Size(shard uint64) uint64 {
	size := s.messageBytes(shard)
	if v, ok := s.surplus.Load(shard); ok && time.Since(v.(surplus).at) < surplusMemory {
		size += v.(surplus).bytes
	}
	return size
}

// mustWait reports whether a follower's snapshot must be held back. That is so if the follower lacks the disk space, or
// if this host's replica is withheld. mustWait records the answer in s.waiting. While the follower is listed there, the
// method admits drops its responses.
func (s *SnapshotSender) mustWait(to datadir.ReplicaKey) bool {
	if s.standings.Withheld(to.Shard, s.HostID) {
		s.waiting.LoadOrStore(to, &task.Occasionally{})
		return true
	}
	hostID, _ := s.roster.HostOf(to.Shard, queue.ReplicaID(to.Replica))
	size := s.Size(to.Shard)
	lack := s.roster.LacksRoom(hostID, size)
	if lack == 0 {
		s.waiting.Delete(to)
		return false
	}
	if warning, _ := s.waiting.LoadOrStore(to, &task.Occasionally{}); warning.(*task.Occasionally).Due() {
		s.Log.Warn("a replica's host has no room for the whole state: add space there, or move the replica",
			event.Is("no-room"), zap.Uint64("shard", to.Shard), zap.Uint64("peer", hostID),
			zap.Uint64("state_bytes", size), zap.Uint64("lacking_bytes", lack))
	}
	return true
}

// admits reports whether the engine gets a message. It drops the responses of a follower whose snapshot is held back,
// because each would make the engine try the snapshot again.
func (s *SnapshotSender) admits(m *raftpb.Message) bool {
	if m.Type != raftpb.HeartbeatResp && m.Type != raftpb.ReplicateResp {
		return true
	}
	from := datadir.ReplicaKey{Shard: m.ShardID, Replica: m.From}
	_, waits := s.waiting.Load(from)
	arrived := m.Type == raftpb.ReplicateResp && !m.Reject // An earlier snapshot has arrived after all.
	if waits && (arrived || s.MayInvite(from)) {
		s.waiting.Delete(from)
		return true
	}
	return !waits || !s.mustWait(from)
}

// Forget drops what is known of a shard, when its leader changes or its replica stops. Under another leader, a waiting
// follower may have caught up.
func (s *SnapshotSender) Forget(shard uint64) {
	s.surplus.Delete(shard)
	s.granted.Delete(shard)
	s.waiting.Range(func(key, _ any) bool {
		if key.(datadir.ReplicaKey).Shard == shard {
			s.waiting.Delete(key)
		}
		return true
	})
}

// snapshotTransport sends snapshots by the rules of a SnapshotSender.
type snapshotTransport struct {
	raftio.ITransport
	s *SnapshotSender
}

// GetSnapshotConnection implements raftio.ITransport. It does not dial, because the first chunk decides whether the
// stream is sent at all.
func (t *snapshotTransport) GetSnapshotConnection(ctx context.Context, target string) (raftio.ISnapshotConnection, error) {
	return &outboundStream{t: t, ctx: ctx, target: target}, nil
}

// outboundStream is one snapshot stream to another host. The engine uses it from one goroutine.
type outboundStream struct {
	t      *snapshotTransport
	ctx    context.Context
	target string

	conn raftio.ISnapshotConnection // is nil after the first chunk if the stream is discarded
	// turn is the semaphore that limits the streams to the receiving host (SnapshotSender.perHost). It is nil unless
	// this stream holds a place in it.
	turn           chan struct{}
	hasSlot        bool
	estimate, sent uint64
}

// SendChunk implements raftio.ISnapshotConnection.
func (o *outboundStream) SendChunk(chunk raftpb.Chunk) error {
	s, ofQueue := o.t.s, chunk.ShardID != catalog.ShardID && !chunk.Witness
	if chunk.ChunkId == 0 {
		if err := o.begin(&chunk, ofQueue); err != nil {
			return err
		}
	}
	if o.sent += uint64(len(chunk.Data)); ofQueue && o.sent > o.estimate {
		s.surplus.Store(chunk.ShardID, surplus{o.sent - o.estimate, time.Now()})
	}
	if !chunk.Witness && s.standings.Withheld(chunk.ShardID, s.HostID) {
		o.Close() // The stream is cut short, and the receiver never installs a partial snapshot.
	}
	if o.conn == nil {
		return nil
	}
	if ofQueue {
		s.engine.Sender().SendingState(chunk.ShardID, chunk.ReplicaID)
		s.sentBytes.Add(uint64(len(chunk.Data)))
	}
	err := o.conn.SendChunk(chunk)
	if chunk.IsLastChunk() {
		// Close waits until the receiver has the snapshot. That wait must happen here, before SendChunk returns. The
		// engine probes the follower ten ticks after the return, and would send the whole snapshot again if it had not
		// arrived by then.
		o.Close()
	}
	return err
}

// begin waits until fewer than SnapshotsAtOnce other streams go to the same host, and then connects, unless the
// receiver fetches the state or lacks room.
func (o *outboundStream) begin(first *raftpb.Chunk, ofQueue bool) error {
	if s := o.t.s; ofQueue {
		o.estimate = s.messageBytes(first.ShardID)
		if s.discards(first) {
			return nil
		}
		s.slots.force()
		o.hasSlot = true
		turns, _ := s.perHost.LoadOrStore(o.target, make(chan struct{}, SnapshotsAtOnce))
		select {
		case turns.(chan struct{}) <- struct{}{}:
			o.turn = turns.(chan struct{})
		case <-o.ctx.Done():
			return o.ctx.Err()
		}
		if s.mustWait(datadir.ReplicaKey{Shard: first.ShardID, Replica: first.ReplicaID}) {
			o.Close()
			return nil
		}
		// This announces the size. Dragonboat ignores FileInfo unless HasFileInfo is set.
		first.FileInfo.FileSize = s.Size(first.ShardID)
	} else if !first.Witness && s.mustWait(datadir.ReplicaKey{Shard: first.ShardID, Replica: first.ReplicaID}) {
		return nil // This host's replica of the catalog is withheld.
	}
	conn, err := o.t.ITransport.GetSnapshotConnection(o.ctx, o.target)
	if err == nil {
		o.conn = conn
	}
	return err
}

// Close implements raftio.ISnapshotConnection. It may be called twice.
func (o *outboundStream) Close() {
	if o.conn != nil {
		o.conn.Close()
	}
	if o.turn != nil {
		<-o.turn
	}
	if o.hasSlot {
		o.t.s.slots.free()
	}
	o.conn, o.turn, o.hasSlot = nil, nil, false
}

// AwaitsSnapshot reports whether a follower's snapshot is held back.
func (s *SnapshotSender) AwaitsSnapshot(shard uint64, id queue.ReplicaID) bool {
	_, waits := s.waiting.Load(datadir.ReplicaKey{Shard: shard, Replica: uint64(id)})
	return waits
}

// SentBytes returns the size of all snapshots of queues that this host has sent.
func (s *SnapshotSender) SentBytes() uint64 { return s.sentBytes.Load() }
