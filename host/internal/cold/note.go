// Package cold keeps what a host knows of its stopped replicas: their notes, their due times, and those that wait for
// their turn to catch up (host/internal/coldstart/DESIGN.md). The package knows no Raft engine and no clock.
package cold

import (
	"encoding/binary"
	"fmt"

	"github.com/tierq/tierq/host/catalog"
	"github.com/tierq/tierq/host/peer"
)

// Note is a replica as it was when it stopped.
type Note struct {
	peer.ShardReport
	// Settings names the options and labels that the queue had.
	Settings uint64
}

// SettingsOf returns Note.Settings for a shard's queue as a view has it.
func SettingsOf(v *catalog.View, shard uint64) uint64 {
	q, _ := v.QueueOfShard(shard)
	return q.Options.Version<<32 + q.LabelsVersion
}

// The stored note (host/FORMAT.md#note).
const (
	noteVersion = 1
	noteBytes   = 1 + 10*8 + 4
	// noteVersion2 ends with the bytes of unmatched messages, which are not 0.
	noteVersion2 = 2
)

func (n *Note) words() []*uint64 {
	return []*uint64{
		&n.Replica, &n.Leader, &n.Term, &n.LastIndex, &n.LastTerm, &n.Applied,
		&n.StoredBytes, &n.OverheadBytes, &n.DueMs, &n.Settings,
	}
}

// Encode returns the bytes that the store keeps.
func (n Note) Encode() []byte {
	b := append(make([]byte, 0, noteBytes), noteVersion)
	for _, word := range n.words() {
		b = binary.BigEndian.AppendUint64(b, *word)
	}
	if b = binary.BigEndian.AppendUint32(b, n.Groups); n.UnmatchedBytes != 0 {
		b[0] = noteVersion2
		b = binary.BigEndian.AppendUint64(b, n.UnmatchedBytes)
	}
	return b
}

// Decode reads what Encode wrote for a shard.
func Decode(shard uint64, b []byte) (n Note, _ error) {
	if len(b) == noteBytes+8 && b[0] == noteVersion2 {
		n.UnmatchedBytes = binary.BigEndian.Uint64(b[noteBytes:])
	}
	if n.UnmatchedBytes == 0 && (len(b) != noteBytes || b[0] != noteVersion) {
		return n, fmt.Errorf("the note of shard %d has an unknown version, or a wrong length", shard)
	}
	n.Shard, n.Cold, n.Groups = shard, true, binary.BigEndian.Uint32(b[noteBytes-4:])
	for i, word := range n.words() {
		*word = binary.BigEndian.Uint64(b[1+8*i:])
	}
	return n, nil
}
