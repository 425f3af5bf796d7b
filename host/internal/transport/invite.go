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

// A follower that lags far behind should fetch only the data that it lacks (package catchup), and not get Raft's whole
// snapshot. In this file, the leader asks such a follower to fetch. The code calls that request an invitation. It
// reaches the follower in the report of the leader's host.
//
// Dragonboat asks the state machine for a snapshot without saying which follower it is for. If the shard's state is
// large, this host therefore first writes a placeholder: a few bytes in place of the state. Dragonboat passes the
// placeholder to the transport as a chunk, and the chunk names the follower. The transport invites that follower, and
// drops the chunk.
//
// Dragonboat counts the placeholder as delivered, which changes no match index. It probes the follower ten ticks later.
// A follower that is still fetching rejects the probe, and dragonboat asks for another snapshot. A follower that has
// swapped the fetched state in answers with its new log position.

// placeholder is the content of a snapshot that is never sent. It is random, so that no user's message can pass for it.
var placeholder = []byte(rand.Text())

const (
	// maxPlaceholderBytes bounds the first chunk of a placeholder, with the engine's header.
	maxPlaceholderBytes = 4 << 10
	// grantFor is how long Save writes a shard's whole state instead of a placeholder, after this host has found that a
	// follower cannot fetch and needs a snapshot. The time ends early when that snapshot's stream begins.
	grantFor = time.Minute
)

func isPlaceholder(first *raftpb.Chunk) bool {
	return len(first.Data) <= maxPlaceholderBytes && bytes.Contains(first.Data, placeholder)
}

// Save answers the engine's request for a shard's snapshot in one of two ways. It calls the function save, which writes
// the shard's whole state, if the state is small or a follower is known to be unable to fetch it. That also takes a
// free slot in s.slots, which limits concurrent snapshots. In all other cases Save writes a placeholder to w: a few
// bytes that the transport recognizes, and does not send.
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

// discards reports whether this host must drop an outgoing snapshot instead of sending it. It decides that from the
// snapshot's first chunk, which names the follower.
//
// If the follower should fetch the state, discards asks it to do so, and the snapshot is dropped. Otherwise a snapshot
// that holds the shard's state is sent. A placeholder, which Save writes in place of the state, is always dropped.
// Unless the follower's snapshot must be held back, discards then tells Save to write the whole state next time.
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
	// FirstIndexOf fails only if the leader's replica has stopped, and the follower is then not asked to fetch.
	if first, err := s.engine.FirstIndexOf(to.Shard, leader); err == nil {
		s.pins.Invite(logpin.Key(to), first, time.Now())
	}
	if news {
		s.wakeCatchUp.Notify()
		s.peers.ReportSoon()
	}
}
