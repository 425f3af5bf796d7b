package transport

import (
	"context"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/raftpb"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/host/internal/quiesce"
)

// The engine's messages name the host that they come from, and no fleet: those of another fleet, whose address this host has been given, would be
// taken for its own, as shard and replica ids begin at 1 in every fleet. So the fleet rides along: behind the source of a batch, and as the
// deployment of a chunk, in place of the number that the engine would write. What carries no fleet is taken: it comes from a host that has learned of
// none yet, or is from before this.

const sourceSeparator = "/"

// joinSource adds the fleet to a batch's source.
func joinSource(source, fleet string) string {
	if fleet == "" {
		return source
	}
	return source + sourceSeparator + fleet
}

// splitSource takes it off again; fleet is empty if there is none.
func splitSource(signed string) (source, fleet string) {
	source, fleet, _ = strings.Cut(signed, sourceSeparator)
	return source, fleet
}

// deploymentOf is the fleet as a chunk carries it; 0: none.
func deploymentOf(fleet string) uint64 {
	if len(fleet) < 16 {
		return 0
	}
	n, err := strconv.ParseUint(fleet[:16], 16, 64)
	if err != nil {
		return 0
	}
	return n | 1<<63 // never one that the engine uses
}

// fleetIDTransport writes the fleet into what this host sends.
type fleetIDTransport struct {
	raftio.ITransport
	fleet func() string
}

// GetConnection implements raftio.ITransport.
func (t *fleetIDTransport) GetConnection(ctx context.Context, target string) (raftio.IConnection, error) {
	c, err := t.ITransport.GetConnection(ctx, target)
	if err != nil {
		return nil, err
	}
	return &fleetIDConn{IConnection: c, fleet: t.fleet}, nil
}

// GetSnapshotConnection implements raftio.ITransport.
func (t *fleetIDTransport) GetSnapshotConnection(ctx context.Context, target string) (raftio.ISnapshotConnection, error) {
	c, err := t.ITransport.GetSnapshotConnection(ctx, target)
	if err != nil {
		return nil, err
	}
	return &fleetIDChunks{c, t.fleet}, nil
}

type fleetIDConn struct {
	raftio.IConnection
	fleet func() string

	joinedFor [2]string // source and fleet
	joined    string
}

// SendMessageBatch implements raftio.IConnection.
func (c *fleetIDConn) SendMessageBatch(batch raftpb.MessageBatch) error {
	if key := [2]string{batch.SourceAddress, c.fleet()}; key != c.joinedFor {
		c.joinedFor, c.joined = key, joinSource(key[0], key[1])
	}
	batch.SourceAddress = c.joined
	return c.IConnection.SendMessageBatch(batch)
}

type fleetIDChunks struct {
	raftio.ISnapshotConnection
	fleet func() string
}

// SendChunk implements raftio.ISnapshotConnection.
func (c *fleetIDChunks) SendChunk(chunk raftpb.Chunk) error {
	if n := deploymentOf(c.fleet()); n != 0 {
		chunk.DeploymentId = n
	}
	return c.ISnapshotConnection.SendChunk(chunk)
}

// foreignLogEvery is how often a stranger at the Raft port is told of.
const foreignLogEvery = 10 * time.Second

// fleetFilter keeps from the engine what comes from another fleet, or is meant for another host.
type fleetFilter struct {
	self       uint64
	fleet      func() string
	deployment uint64 // the engine's own number
	log        *zap.Logger
	loggedAt   atomic.Int64 // unix ns
}

// logDue says whether a line is due in the log.
func (f *fleetFilter) logDue() bool {
	now, last := time.Now().UnixNano(), f.loggedAt.Load()
	return now-last >= int64(foreignLogEvery) && f.loggedAt.CompareAndSwap(last, now)
}

func (f *fleetFilter) logForeign(from, fleet string) {
	if !f.logDue() {
		return
	}
	f.log.Error("Raft messages of another fleet are refused: a host of that fleet has been given this host's address, or this one another fleet's data directory", event.Is("foreign-messages"),
		zap.String("from", from), zap.String("fleet", fleet), zap.String("own", f.fleet()))
}

// screen is a raftnet.Screen.
func (f *fleetFilter) screen(batch raftpb.MessageBatch) bool {
	source, fleet := splitSource(batch.SourceAddress)
	if own := f.fleet(); fleet != "" && own != "" && fleet != own {
		f.logForeign(source, fleet)
		return false
	}
	if len(batch.Requests) != 1 || !quiesce.IsHostHeartbeat(&batch.Requests[0]) || batch.Requests[0].To == f.self {
		return true
	}
	if f.logDue() {
		f.log.Error("Raft messages for another host are refused: that host's address leads to this host",
			event.Is("foreign-messages"), zap.String("from", source), zap.Uint64("for", batch.Requests[0].To))
	}
	return false
}

// messages takes the fleet off the batches that have passed the screen.
func (f *fleetFilter) messages(next raftio.MessageHandler) raftio.MessageHandler {
	return func(batch raftpb.MessageBatch) {
		batch.SourceAddress, _ = splitSource(batch.SourceAddress)
		next(batch)
	}
}

func (f *fleetFilter) chunks(next raftio.ChunkHandler) raftio.ChunkHandler {
	return func(chunk raftpb.Chunk) bool {
		if chunk.DeploymentId != f.deployment {
			if own := deploymentOf(f.fleet()); own != 0 && chunk.DeploymentId != own {
				f.logForeign("shard "+strconv.FormatUint(chunk.ShardID, 10)+" replica "+strconv.FormatUint(chunk.From, 10), strconv.FormatUint(chunk.DeploymentId, 16))
				return false
			}
			chunk.DeploymentId = f.deployment
		}
		return next(chunk)
	}
}
