package transport

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/lni/dragonboat/v4/raftio"
	"github.com/lni/dragonboat/v4/raftpb"
	"go.uber.org/zap"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/event"
	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/env"
	"github.com/tierq/tierq/host/internal/fleetview"
	"github.com/tierq/tierq/host/internal/storage"
	"github.com/tierq/tierq/host/internal/task"
	"github.com/tierq/tierq/host/peer"
	"github.com/tierq/tierq/internal/waitlock"
	"github.com/tierq/tierq/queue"
)

// streamSilence is the time without a chunk after which a stream counts as broken.
const streamSilence = time.Minute

// SnapshotReceiver passes a snapshot's chunks to the engine only while the disk has room for the snapshot. Dragonboat
// ends the process if it cannot write a chunk.
type SnapshotReceiver struct {
	*env.Env
	disk   *storage.Disk
	peers  *peer.Peers
	roster *fleetview.Roster

	OnChunk func(shard uint64) // is called for each chunk, so that a fetch of the same shard ends; the owner sets it

	streams sync.Map // shard → *inboundStream
}

// inboundStream is the newest snapshot stream of one shard.
type inboundStream struct {
	mu            waitlock.Mutex // held while the engine writes a chunk, or starts the replica
	id            streamID       // zero if no stream is open
	size, written uint64
	chunkAt       time.Time
	forgotten     bool // the record is no longer in SnapshotReceiver.streams
	warning       task.Occasionally
}

// streamID identifies a snapshot stream by its two replicas and the snapshot's index.
type streamID struct{ from, to, index uint64 }

// Chunks wraps the handler of arriving snapshot chunks. A refused chunk ends the sender's connection.
func (r *SnapshotReceiver) Chunks(next raftio.ChunkHandler) raftio.ChunkHandler {
	return func(chunk raftpb.Chunk) bool {
		s := r.lock(chunk.ShardID)
		defer s.mu.Unlock()
		// A chunk of a deleted shard is refused. The engine would panic at it, because the replica's folder is gone.
		if r.roster.Catalog().Forgotten(chunk.ShardID) {
			return false
		}
		id := streamID{chunk.From, chunk.ReplicaID, chunk.Index}
		if chunk.ChunkId == 0 {
			r.endLocked(chunk.ShardID, s)
			s.id, s.size, s.written = id, r.sizeOf(&chunk), 0
		}
		if s.id != id {
			return false
		}
		s.chunkAt = time.Now()
		r.OnChunk(chunk.ShardID)
		taken, err := r.writeLocked(s, chunk, next)
		if err != nil && s.warning.Due() {
			r.Log.Warn("a whole state is refused for lack of room, and its replica waits",
				event.Is("no-room"), zap.Uint64("shard", chunk.ShardID), zap.Error(err))
		}
		if !taken || chunk.IsLastChunk() {
			r.endLocked(chunk.ShardID, s)
		}
		return taken
	}
}

func (r *SnapshotReceiver) lock(shard uint64) *inboundStream {
	for {
		v, _ := r.streams.LoadOrStore(shard, &inboundStream{})
		s := v.(*inboundStream)
		if s.mu.Lock(); !s.forgotten {
			return s
		}
		s.mu.Unlock()
	}
}

// sizeOf estimates a snapshot's size from its first chunk. An older host announces no size, so its last report of the
// shard's stored bytes is used.
func (r *SnapshotReceiver) sizeOf(first *raftpb.Chunk) uint64 {
	if size := max(first.FileSize, first.FileInfo.FileSize); size > 0 {
		return size
	}
	sender, _ := r.roster.HostOf(first.ShardID, queue.ReplicaID(first.From))
	report, _ := r.peers.Reported(sender, first.ShardID)
	return report.StoredBytes
}

// writeLocked reserves disk space for the rest of the snapshot, and hands a chunk to the engine. An error means that
// the disk lacks room.
func (r *SnapshotReceiver) writeLocked(
	s *inboundStream, c raftpb.Chunk, next raftio.ChunkHandler,
) (taken bool, err error) {
	after := s.written + uint64(len(c.Data))
	if c.ShardID != catalog.ShardID { // The catalog is always accepted: a host needs it even to free its disk.
		if err := r.disk.Receive(c.ShardID, max(s.size, after), s.written); err != nil {
			return false, err
		}
	}
	s.written = after
	defer func() {
		// Another program may have filled the disk after the space was reserved. Dragonboat's handler then panics. It
		// is safe to recover from that panic, because the handler releases its locks as it panics.
		if failure := recover(); failure != nil {
			if !datadir.SaysDiskFull(failure) {
				panic(failure)
			}
			err = fmt.Errorf("the disk filled up after %d MiB: add space, or move the replica", after>>20)
		}
	}()
	return next(c), nil
}

// endLocked ends the open stream, if there is one. It releases the reserved disk space, and removes the partial file.
func (r *SnapshotReceiver) endLocked(shard uint64, s *inboundStream) {
	if s.id == (streamID{}) {
		return
	}
	s.id = streamID{}
	r.disk.EndReceive(shard)
	if err := r.disk.SnapshotFiles().RemoveParts(shard); err != nil {
		r.Log.Warn("a part of a whole state is not removed", zap.Uint64("shard", shard), zap.Error(err))
	}
}

// dropLocked ends a stream, and removes its record.
func (r *SnapshotReceiver) dropLocked(shard uint64, s *inboundStream) {
	r.endLocked(shard, s)
	s.forgotten = true
	r.streams.CompareAndDelete(shard, s)
}

// Run ends the streams that have got no chunk for streamSilence, until ctx ends.
func (r *SnapshotReceiver) Run(ctx context.Context) {
	for ; ctx.Err() == nil; task.Pause(ctx, streamSilence/4) {
		r.streams.Range(func(shard, v any) bool {
			s := v.(*inboundStream)
			s.mu.Lock()
			defer s.mu.Unlock()
			if time.Since(s.chunkAt) >= streamSilence {
				r.dropLocked(shard.(uint64), s)
			}
			return true
		})
	}
}

// Abort ends the shard's stream, if one is open, and keeps all chunks of the shard from the engine until the caller
// calls the returned function.
func (r *SnapshotReceiver) Abort(shard uint64) (unlock func()) {
	s := r.lock(shard)
	r.endLocked(shard, s)
	return s.mu.Unlock
}

// Forget does the same as Abort, for a replica that goes cold or is removed. It also frees the record of the shard's
// stream.
func (r *SnapshotReceiver) Forget(shard uint64) (unlock func()) {
	s := r.lock(shard)
	r.dropLocked(shard, s)
	return s.mu.Unlock
}
