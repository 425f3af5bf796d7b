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

// Dragonboat's messages name the host that they come from, but no fleet. Shard and replica ids begin at 1 in every
// fleet, so a host would accept the messages of another fleet that has been given its address. This file therefore adds
// the fleet's id: after the source address of a batch, and in place of the deployment id of a snapshot chunk. A message
// without a fleet id is accepted, because it comes from a host that knows no fleet yet, or from an older host.

const sourceSeparator = "/"

// joinSource appends the fleet's id, if there is one, to a batch's source address.
func joinSource(source, fleet string) string {
	if fleet == "" {
		return source
	}
	return source + sourceSeparator + fleet
}

// splitSource undoes joinSource. fleet is empty if the source has none.
func splitSource(signed string) (source, fleet string) {
	source, fleet, _ = strings.Cut(signed, sourceSeparator)
	return source, fleet
}

// deploymentOf returns the deployment id that stands for a fleet in a snapshot chunk, or 0 if the fleet is unknown.
func deploymentOf(fleet string) uint64 {
	if len(fleet) < 16 {
		return 0
	}
	n, err := strconv.ParseUint(fleet[:16], 16, 64)
	if err != nil {
		return 0
	}
	return n | 1<<63 // The high bit keeps the id apart from dragonboat's own.
}

// fleetIDTransport writes the fleet's id into every batch and chunk that this host sends.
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

// fleetIDConn is a connection for Raft messages that a fleetIDTransport has opened. It appends the fleet's id to the
// sender's address in each batch. It caches the resulting string, so that it need not build one for every batch.
type fleetIDConn struct {
	raftio.IConnection
	fleet func() string

	joinedFor [2]string // the sender's address and the fleet's id that the cached string c.joined consists of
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

// fleetIDChunks is a connection for snapshots of a fleetIDTransport.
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

// foreignLogEvery is the least time between two log lines about refused messages.
const foreignLogEvery = 10 * time.Second

// fleetFilter drops the messages and chunks that come from another fleet, or are meant for another host.
type fleetFilter struct {
	self       uint64
	fleet      func() string
	deployment uint64 // dragonboat's own deployment id
	log        *zap.Logger
	loggedAt   atomic.Int64 // the time of the last log line, in Unix ns
}

// logDue reports whether foreignLogEvery has passed since the last log line, and counts the line as written if so.
func (f *fleetFilter) logDue() bool {
	now, last := time.Now().UnixNano(), f.loggedAt.Load()
	return now-last >= int64(foreignLogEvery) && f.loggedAt.CompareAndSwap(last, now)
}

func (f *fleetFilter) logForeign(from, fleet string) {
	if !f.logDue() {
		return
	}
	f.log.Error("Raft messages of another fleet are refused: a host of that fleet has been given this "+
		"host's address, or this one another fleet's data directory", event.Is("foreign-messages"),
		zap.String("from", from), zap.String("fleet", fleet), zap.String("own", f.fleet()))
}

// screen reports whether a batch comes from this fleet and is meant for this host. It implements raftnet.Screen.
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

// messages wraps the handler of arriving messages. It removes the fleet's id from the batches that the method screen
// has accepted.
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
				f.logForeign(
					"shard "+strconv.FormatUint(chunk.ShardID, 10)+" replica "+strconv.FormatUint(chunk.From, 10),
					strconv.FormatUint(chunk.DeploymentId, 16))
				return false
			}
			chunk.DeploymentId = f.deployment
		}
		return next(chunk)
	}
}
