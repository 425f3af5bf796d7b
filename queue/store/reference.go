package store

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"math"
)

// A message's value is a head, a body and the CRC-32C of both. The body has reached the host inside a command, so the
// Raft log has it already. The store may therefore keep the head and a reference to the body (DESIGN.md#references).
// Readers get the whole value in either case, so no digest, stream or result depends on the stored form.

// IndexRange is the log entries from First to Last, both included.
type IndexRange struct{ First, Last uint64 }

// Log is the Raft log that holds the referenced bodies. Its methods must be safe for concurrent use. They return an
// error made by Damaged if an entry is missing or damaged.
type Log interface {
	// Retain makes a range of a replica's entries outlive compactions. It returns false if the log refuses.
	Retain(shard, replica uint64, entries IndexRange) bool
	// SetRetained replaces the retained entries of a replica.
	SetRetained(shard, replica uint64, ranges []IndexRange)
	// Command returns the command of a retained entry. The caller does not change it.
	Command(shard, replica, index uint64) ([]byte, error)
	// Verify reads retained entries from the disk, and checks them. pace is as for Shard.Scrub. If it is
	// nil, the operating system's cache may serve the reads.
	Verify(shard, replica uint64, entries IndexRange, pace func(bytes int) error) error
}

// Damaged returns an error with the text of err, for which IsDamaged holds.
func Damaged(err error) error { return damagedf("%v", err) }

// Reference says where the log has a message's body.
type Reference struct {
	Replica, Index uint64
	// Offset is the position of Body in the entry's command.
	Offset int
	Body   []byte
}

const (
	// referenceTag begins a value that has a reference, and no whole message value. Part of the format.
	referenceTag = 0xff
	// messageKeyLen is the length of a message's key: MessageKind and an address.
	messageKeyLen = 9
	sumBytes      = crc32.Size
)

func isMessageKey(key []byte) bool { return len(key) == messageKeyLen && key[0] == MessageKind }

func keyOfAddress(address uint64) []byte {
	return binary.BigEndian.AppendUint64(append(make([]byte, 0, messageKeyLen), MessageKind), address)
}

func addressOf(key []byte) uint64 { return binary.BigEndian.Uint64(key[1:]) }

// storedReference is a value with a reference: the tag, the sum, then index, offset and length as uvarints, and then
// the head.
type storedReference struct {
	sum                   uint32
	index, offset, length uint64
	head                  []byte
}

// maxReferenceBytes is the most that a storedReference has before its head.
const maxReferenceBytes = 1 + sumBytes + 3*binary.MaxVarintLen64

// appendPlace appends all of the value but its head.
func (r *storedReference) appendPlace(dst []byte) []byte {
	dst = binary.BigEndian.AppendUint32(append(dst, referenceTag), r.sum)
	return binary.AppendUvarint(binary.AppendUvarint(binary.AppendUvarint(dst, r.index), r.offset), r.length)
}

// decodeReference reads a value that begins with referenceTag.
func decodeReference(value []byte) (r storedReference, err error) {
	if len(value) <= 1+sumBytes {
		return r, damagedf("the reference % x is too short", value)
	}
	r.sum, r.head = binary.BigEndian.Uint32(value[1:]), value[1+sumBytes:]
	var numbers [3]uint64
	for i := range numbers {
		number, n := binary.Uvarint(r.head)
		if n <= 0 || i > 0 && number > math.MaxInt32 {
			return r, damagedf("the reference % .24x does not parse", value)
		}
		numbers[i], r.head = number, r.head[n:]
	}
	r.index, r.offset, r.length = numbers[0], numbers[1], numbers[2]
	return r, nil
}

// wholeBytes is the length of the whole value.
func (r *storedReference) wholeBytes() int { return len(r.head) + int(r.length) + sumBytes }

// SetReference writes a message's value as its head and a reference to its body, and reports whether it did. The whole
// value is the head, the body, and the big-endian CRC-32C of both. The caller must write that value itself if the
// result is false, which it is if the log refuses to retain the entry.
//
// All references of a batch must be to one entry, and their keys must ascend.
func (b *Batch) SetReference(key, head []byte, ref Reference) bool {
	if !isMessageKey(key) || !b.mayRefer(addressOf(key), ref) {
		return false
	}
	stored := storedReference{
		sum:   crc32.Update(crc32.Checksum(head, castagnoli), castagnoli, ref.Body),
		index: ref.Index, offset: uint64(ref.Offset), length: uint64(len(ref.Body)),
	}
	var buf [maxReferenceBytes]byte
	place := stored.appendPlace(buf[:0])
	op := b.beginSet(key, len(place)+len(head))
	copy(op.Value[copy(op.Value, place):], head)
	must(op.Finish())
	b.refs.extent.lastAddress = addressOf(key)
	b.refs.bytes += len(ref.Body)
	return true
}

// batchReferences are the references that a Batch has written.
type batchReferences struct {
	tracker *referenceTracker // nil before the first reference, and after the commit
	refused bool
	extent  extent
	bytes   int // of the bodies
}

// mayRefer reports whether a batch may write a reference. For the batch's first one, it has the entry retained.
func (b *Batch) mayRefer(address uint64, ref Reference) bool {
	r := &b.refs
	if r.tracker == nil && !r.refused {
		r.extent = extent{b.space.incarnation, address, address, IndexRange{ref.Index, ref.Index}}
		r.tracker = b.shard.beginReferences(ref.Replica, r.extent)
		r.refused = r.tracker == nil
		return !r.refused
	}
	return !r.refused && address > r.extent.lastAddress && ref.Index == r.extent.entries.Last
}

// resolver turns the stored values of one reader into whole values.
type resolver struct {
	// generation is nil if the reader cannot meet a reference.
	generation *generation
	space      *space

	index   uint64 // of command
	command []byte // the last one read, because neighbouring messages mostly share it
	whole   []byte
}

func (r *resolver) isReference(key, value []byte) bool {
	return r.generation != nil && len(value) > 0 && value[0] == referenceTag && isMessageKey(key)
}

// head implements Iter.Head.
func (r *resolver) head(key, value []byte) (head []byte, wholeBytes int, err error) {
	if !r.isReference(key, value) {
		return value, len(value), nil
	}
	ref, err := decodeReference(value)
	return ref.head, ref.wholeBytes(), err
}

// value returns the whole value, which is valid until the next call.
func (r *resolver) value(key, value []byte) ([]byte, error) {
	if !r.isReference(key, value) {
		return value, nil
	}
	ref, err := decodeReference(value)
	if err == nil {
		err = r.resolve(&ref)
	}
	if err == nil {
		return r.whole, nil
	}
	t := r.generation.tracker
	if t.deleted.Load() || t.shard.space.Load() != r.space {
		// The damage of a state that has been replaced must not count against its successor.
		err = fmt.Errorf("%w: %v", ErrSuperseded, err)
	}
	return nil, fmt.Errorf("the body of message %d of shard %d: %w", addressOf(key), t.shard.id, err)
}

// resolve puts the whole value into r.whole, and verifies it.
func (r *resolver) resolve(ref *storedReference) error {
	if r.command == nil || r.index != ref.index {
		command, err := r.generation.tracker.command(ref.index)
		if err != nil {
			return err
		}
		r.index, r.command = ref.index, command
	}
	if ref.offset+ref.length > uint64(len(r.command)) {
		return damagedf("entry %d of the Raft log is too short", ref.index)
	}
	var sum [sumBytes]byte
	binary.BigEndian.PutUint32(sum[:], ref.sum)
	if body := r.command[ref.offset:][:ref.length]; cap(r.whole) < ref.wholeBytes() {
		r.whole = bytes.Join([][]byte{ref.head, body, sum[:]}, nil) // This does not clear the memory first.
	} else {
		r.whole = append(append(append(r.whole[:0], ref.head...), body...), sum[:]...)
	}
	if crc32.Checksum(r.whole[:len(r.whole)-sumBytes], castagnoli) != ref.sum {
		return damagedf("entry %d of the Raft log does not match the message's checksum", ref.index)
	}
	return nil
}

// headViewer is a Reader whose values may have references.
type headViewer interface {
	view(key []byte, whole bool, f func([]byte) error) (bool, error)
}

// ViewHead is r.View for a caller that needs no message's body. f gets what Iter.Head returns.
func ViewHead(r Reader, key []byte, f func(head []byte) error) (bool, error) {
	if v, ok := r.(headViewer); ok {
		return v.view(key, false, f)
	}
	return r.View(key, f)
}

// pass calls f with the whole value, or with the head if whole is false.
func (r *resolver) pass(key, value []byte, whole bool, f func([]byte) error) (err error) {
	if whole {
		value, err = r.value(key, value)
	} else {
		value, _, err = r.head(key, value)
	}
	if err != nil {
		return err
	}
	return f(value)
}
