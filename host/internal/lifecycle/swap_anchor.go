package lifecycle

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"slices"

	"github.com/lni/dragonboat/v4/raftpb"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/internal/engine"
)

// Anchor ties a state to a position in the Raft log, as the metadata of a Raft snapshot does. The source of a fetch
// sends it along with the state. The swap keeps the same bytes in the store until the Raft log has the snapshot record.
type Anchor struct {
	Shard   uint64
	Applied uint64 // the applied index of the state
	// Index and Term are those of a committed entry. Only no-ops and changes of membership lie in (Applied, Index].
	Index, Term uint64
	Members     raftpb.Membership // the membership at exactly Index
}

// Part of the format (host/FORMAT.md); do not renumber.
const (
	anchorMagic     = "TQANCH\x00\x01"
	anchorHeadBytes = len(anchorMagic) + 5*8
	anchorRowBytes  = 8 + 1 + 8
	maxAnchorBytes  = 1 << 20

	anchorVoter     = 1
	anchorNonVoting = 2
	anchorWitness   = 3
	anchorRemoved   = 4
)

var crcTable = crc32.MakeTable(crc32.Castagnoli)

func (a Anchor) roles() map[byte]map[uint64]string {
	return map[byte]map[uint64]string{
		anchorVoter: a.Members.Addresses, anchorNonVoting: a.Members.NonVotings, anchorWitness: a.Members.Witnesses,
	}
}

// Encode returns the anchor's bytes, with a checksum.
func (a Anchor) Encode() []byte {
	b := []byte(anchorMagic)
	for _, n := range []uint64{a.Shard, a.Applied, a.Index, a.Term, a.Members.ConfigChangeId} {
		b = binary.BigEndian.AppendUint64(b, n)
	}
	rows := map[uint64][]byte{}
	for role, targets := range a.roles() {
		for id, hostID := range engine.HostsOf(targets) {
			rows[uint64(id)] = binary.BigEndian.AppendUint64([]byte{role}, hostID)
		}
	}
	for id := range a.Members.Removed {
		rows[id] = binary.BigEndian.AppendUint64([]byte{anchorRemoved}, 0)
	}
	for _, id := range slices.Sorted(maps.Keys(rows)) {
		b = append(binary.BigEndian.AppendUint64(b, id), rows[id]...)
	}
	return binary.BigEndian.AppendUint32(b, crc32.Checksum(b, crcTable))
}

// DecodeAnchor undoes Encode. It also refuses the values on which dragonboat would panic.
func DecodeAnchor(b []byte) (Anchor, error) {
	end := len(b) - crc32.Size
	switch {
	case end < anchorHeadBytes || len(b) > maxAnchorBytes:
		return Anchor{}, fmt.Errorf("the anchor has %d bytes: want %d to %d",
			len(b), anchorHeadBytes+crc32.Size, maxAnchorBytes)
	case string(b[:len(anchorMagic)]) != anchorMagic:
		return Anchor{}, fmt.Errorf("the anchor begins with %q: this binary reads %q",
			b[:len(anchorMagic)], anchorMagic)
	case crc32.Checksum(b[:end], crcTable) != binary.BigEndian.Uint32(b[end:]):
		return Anchor{}, errors.New("the anchor does not match its checksum")
	case (end-anchorHeadBytes)%anchorRowBytes != 0:
		return Anchor{}, errors.New("the anchor ends inside a member")
	}
	field := func(n int) uint64 { return binary.BigEndian.Uint64(b[len(anchorMagic)+8*n:]) }
	a := Anchor{Shard: field(0), Applied: field(1), Index: field(2), Term: field(3), Members: raftpb.Membership{
		ConfigChangeId: field(4), Removed: map[uint64]bool{},
		Addresses: map[uint64]string{}, NonVotings: map[uint64]string{}, Witnesses: map[uint64]string{},
	}}
	roles, previous := a.roles(), uint64(0)
	for row := range slices.Chunk(b[anchorHeadBytes:end], anchorRowBytes) {
		id, role, hostID := binary.BigEndian.Uint64(row), row[8], binary.BigEndian.Uint64(row[9:])
		switch {
		case id <= previous:
			return Anchor{}, fmt.Errorf("the anchor lists replica %d out of order", id)
		case role == anchorRemoved && hostID == 0:
			a.Members.Removed[id] = true
		case roles[role] != nil && hostID != 0:
			roles[role][id] = engine.Target(hostID)
		default:
			return Anchor{}, fmt.Errorf("the anchor lists replica %d with role %d on host %d", id, role, hostID)
		}
		previous = id
	}
	change, voters := a.Members.ConfigChangeId, len(a.Members.Addresses)
	if min(a.Applied, a.Term, change) == 0 || max(a.Applied, change) > a.Index || voters == 0 {
		return Anchor{}, fmt.Errorf("the anchor's state %d, index %d, term %d, change %d and %d voters do not fit",
			a.Applied, a.Index, a.Term, change, voters)
	}
	return a, nil
}

// admits reports whether a full replica can start from a state with the membership a.Members. A replica that was
// created as non-voting may be missing there, because the entries after a.Index then add it.
func (a Anchor) admits(r catalog.Replica) bool {
	id, m := uint64(r.ID), a.Members
	if r.Birth == catalog.BirthWitness || m.Removed[id] || m.Witnesses[id] != "" {
		return false
	}
	return r.Birth == catalog.BirthNonVoting || m.Addresses[id] != ""
}

// record returns the index, term and membership as dragonboat's snapshot record. It is a dummy record, whose file
// dragonboat never opens, so no file is made.
func (a Anchor) record() raftpb.Snapshot {
	return raftpb.Snapshot{
		ShardID: a.Shard, Index: a.Index, Term: a.Term, OnDiskIndex: a.Applied, Membership: a.Members,
		Dummy: true, Type: raftpb.OnDiskStateMachine,
	}
}
