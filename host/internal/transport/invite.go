package transport

import (
	"bytes"
	"crypto/rand"
	"io"
	"time"

	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/tierq/tierq/host/internal/datadir"
	"github.com/tierq/tierq/host/internal/logpin"
	"github.com/tierq/tierq/queue"
)

// A follower that lags far behind should fetch only what it lacks (package catchup), and not get Raft's whole snapshot.
// This file makes the leader invite the follower to do so.
//
// Dragonboat asks the state machine for a snapshot without saying for which follower. So a large state is first
// answered by a placeholder, whose chunk names the follower and never leaves the host. Dragonboat counts the
// placeholder as delivered, which changes no match index, and probes the follower ten ticks later. A follower that is
// still fetching rejects the probe, which causes the next placeholder. A follower that has swapped the fetched state in
// answers with its new position.

// placeholder is the content of a snapshot that is never sent. It is random, so that no user's message can pass for it.
var placeholder = []byte(rand.Text())

const (
	// maxPlaceholderBytes bounds the first chunk of a placeholder, with the engine's header.
	maxPlaceholderBytes = 4 << 10
	// grantFor is how long a shard's snapshots carry the real state, after a follower was found to need a stream that
	// has not begun yet.
	grantFor = time.Minute
)

func isPlaceholder(first *raftpb.Chunk) bool {
	return len(first.Data) <= maxPlaceholderBytes && bytes.Contains(first.Data, placeholder)
}

// Save answers the engine's request for a shard's snapshot. It calls the function save to write the real state if the
// state is small or a follower is known to need the stream, provided that the limit on concurrent snapshots (s.slots)
// allows another one. Otherwise it writes a placeholder to w.
func (s *SnapshotSender) Save(w io.Writer, shard uint64, stop <-chan struct{}, save func() error) error {
	at, granted := s.granted.Load(shard)
	real := !s.isLarge(shard) || granted && time.Since(at.(time.Time)) < grantFor
	if real && s.slots.await(stop) { // Without a slot, the placeholder makes the engine ask again.
		defer s.slots.free()
		return save()
	}
	_, err := w.Write(placeholder)
	return err
}

// isLarge reports whether this host's state of a shard is large enough that a follower should fetch it, and not get a
// stream.
func (s *SnapshotSender) isLarge(shard uint64) bool {
	return s.CanFetch() && s.Size(shard) >= s.minFetchBytes
}

// MayInvite reports whether a follower should fetch the shard's state. A host that has not reported lately is assumed
// able to fetch, so that a host which has just started gets time for its first report.
func (s *SnapshotSender) MayInvite(to datadir.ReplicaKey) bool {
	hostID, _ := s.roster.HostOf(to.Shard, queue.ReplicaID(to.Replica))
	told, age := s.peers.CatchUp(hostID)
	return s.isLarge(to.Shard) && (told.Able || age >= s.Silence) &&
		!s.standings.Withheld(to.Shard, s.HostID) && s.pins.Of(logpin.Key(to)).Refused == nil
}

// discards reports whether a snapshot stream stays on this host, and decides that from its first chunk. It either
// invites the follower to fetch, or arranges that the next snapshot carries the real state.
func (s *SnapshotSender) discards(first *raftpb.Chunk) bool {
	to := datadir.ReplicaKey{Shard: first.ShardID, Replica: first.ReplicaID}
	switch {
	case s.MayInvite(to):
		s.invite(to, first.From)
	case !isPlaceholder(first):
		s.granted.Delete(to.Shard)
		return false
	case !s.mustWait(to):
		s.granted.Store(to.Shard, time.Now())
	}
	return true
}

func (s *SnapshotSender) invite(to datadir.ReplicaKey, leader uint64) {
	news := s.pins.Of(logpin.Key(to)).First == 0
	// An error means that the leader has stopped.
	if first, err := s.engine.FirstIndexOf(to.Shard, leader); err == nil {
		s.pins.Invite(logpin.Key(to), first, time.Now())
	}
	if news {
		s.wakeCatchUp.Notify()
		s.peers.ReportSoon()
	}
}
