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

// The engine asks for a state without saying for which follower. So a large state is first answered by a placeholder,
// whose chunk names the follower and never leaves the host. The engine takes the placeholder for delivered, which
// changes no match index, and probes the follower ten ticks later. A follower that still fetches rejects the probe and
// causes the next placeholder. A follower that has switched answers with its new position.

// placeholder is random, so that no user's message can pass for it.
var placeholder = []byte(rand.Text())

const (
	// maxPlaceholderBytes bounds the first chunk of a placeholder, with the engine's header.
	maxPlaceholderBytes = 4 << 10
	// grantFor is how long a shard's states are real for a follower whose stream does not begin.
	grantFor = time.Minute
)

func isPlaceholder(first *raftpb.Chunk) bool {
	return len(first.Data) <= maxPlaceholderBytes && bytes.Contains(first.Data, placeholder)
}

// Save answers the engine's request for a shard's snapshot. It calls save to write the real state if the state is small
// or a follower is known to need the stream, and a slot is free. Otherwise it writes a placeholder to w.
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

// isLarge says whether this host's state of a shard is worth a fetch.
func (s *SnapshotSender) isLarge(shard uint64) bool {
	return s.CanFetch() && s.Size(shard) >= s.minFetchBytes
}

// MayInvite says whether a follower is to fetch a state. A host that has just started gets time for its first report.
func (s *SnapshotSender) MayInvite(to datadir.ReplicaKey) bool {
	hostID, _ := s.roster.HostOf(to.Shard, queue.ReplicaID(to.Replica))
	told, age := s.peers.CatchUp(hostID)
	return s.isLarge(to.Shard) && (told.Able || age >= s.Silence) &&
		!s.standings.Withheld(to.Shard, s.HostID) && s.pins.Of(logpin.Key(to)).Refused == nil
}

// discards says whether a stream stays on this host. It invites the follower, or has the next state be real.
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
	if first, err := s.engine.FirstIndexOf(to.Shard, leader); err == nil { // else the leader has stopped
		s.pins.Invite(logpin.Key(to), first, time.Now())
	}
	if news {
		s.wakeCatchUp.Notify()
		s.peers.ReportSoon()
	}
}
