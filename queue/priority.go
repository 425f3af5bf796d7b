package queue

import (
	"bytes"
	"math/bits"

	"github.com/tierq/tierq/queue/store"
)

// MaxPriority is the priority that goes first. Priorities above 0 need LevelLimits.
const MaxPriority = 9

const priorityFormat = 1

// priorityBits has a bit for each address of a bucket that was published with one priority above 0. Nothing clears a
// bit: the record goes with the bucket's count record.
//
// An Enqueue reads and writes up to 512 bytes for each of its priorities. An unused priority costs no read, because the
// meta record has each priority's last address. The delayed index stays in time order, and stores the priority as its
// value. A reader of one priority therefore skips the other entries without reading their messages.
type priorityBits [bucketSize / 8]byte

func (b *priorityBits) set(a Address) { b[a%bucketSize/8] |= 1 << (a % 8) }

// next finds the least set offset at or above one; bucketSize if there is none.
func (b *priorityBits) next(offset Address) Address {
	for ; offset < bucketSize; offset = (offset | 7) + 1 {
		if rest := b[offset/8] >> (offset % 8); rest != 0 {
			return offset + Address(bits.TrailingZeros8(rest))
		}
	}
	return bucketSize
}

// encode leaves out the zeros at the end.
func (b *priorityBits) encode(dst []byte) []byte {
	return putBytes(append(dst, priorityFormat), bytes.TrimRight(b[:], "\x00"))
}

func (b *priorityBits) decode(value []byte) error {
	r, err := readValue("priority", priorityFormat, value)
	if err != nil {
		return err
	}
	set := r.bytes()
	if len(set) == 0 || len(set) > len(b) || set[len(set)-1] == 0 {
		r.fail()
	}
	clear(b[copy(b[:], set):])
	return r.done("priority")
}

func appendPriorityKey(dst []byte, priority uint8, bucket uint64) []byte {
	return be.AppendUint64(append(dst, kindPriority, priority), bucket)
}

func verifyPriority(key, value []byte) error {
	if key[1] == 0 || key[1] > MaxPriority {
		return corruptf("bits of priority %d", key[1])
	}
	return new(priorityBits).decode(value)
}

// delayedValue is the value of a message's entry in the delayed index.
func delayedValue(priority uint8) []byte {
	if priority == 0 {
		return nil
	}
	return []byte{priority}
}

func verifyDelayed(value []byte) error {
	if len(value) > 1 || len(value) == 1 && (value[0] == 0 || value[0] > MaxPriority) {
		return corruptf("delayed value % x", clipBytes(value))
	}
	return nil
}

// HasPriorities says whether the shard has ever stored a message with a priority above 0.
func (m *Meta) HasPriorities() bool { return m.LastOfPriority != [MaxPriority + 1]Address{} }

// changedBits is a record of bits that an Enqueue changes.
type changedBits struct {
	priority uint8
	bucket   uint64
	bits     priorityBits
}

// prioritize notes the priority of a new message, and returns the priority to store. A queue with key order stores 0.
func (e *enqueuer) prioritize(a Address, priority uint8) uint8 {
	if priority == 0 || e.meta.Options.Ordering == OrderKey {
		return 0
	}
	e.bitsOf(priority, bucketOf(a)).set(a)
	e.meta.LastOfPriority[priority] = a
	return priority
}

func (e *enqueuer) bitsOf(priority uint8, bucket uint64) *priorityBits {
	for i := len(e.bits) - 1; i >= 0; i-- {
		if c := e.bits[i]; c.priority == priority && c.bucket == bucket {
			return &c.bits
		}
	}
	c := &changedBits{priority: priority, bucket: bucket}
	if last := e.meta.LastOfPriority[priority]; last != 0 && bucketOf(last) == bucket {
		_, err := e.r.View(appendPriorityKey(e.key[:0], priority, bucket), c.bits.decode)
		check(err)
	}
	e.bits = append(e.bits, c)
	return &c.bits
}

func (e *enqueuer) writeBits() {
	for _, c := range e.bits {
		e.b.Set(appendPriorityKey(e.key[:0], c.priority, c.bucket), c.bits.encode(e.val[:0]))
	}
}

// deleteBits removes the records of a bucket that has no message left.
func (t *tx) deleteBits(bucket uint64) {
	for priority, last := range &t.meta.LastOfPriority {
		if last != 0 && bucketOf(last) >= bucket {
			t.b.Delete(appendPriorityKey(t.key[:0], uint8(priority), bucket))
		}
	}
}

// bitCursor walks the addresses that were published with one priority. Close it.
type bitCursor struct {
	it       *store.Iter
	priority uint8
	bucket   uint64 // of bits
	loaded   bool
	bits     priorityBits
}

func newBitCursor(r store.Reader, priority uint8) *bitCursor {
	it := openIter(r, []byte{kindPriority, priority}, []byte{kindPriority, priority + 1})
	return &bitCursor{it: it, priority: priority}
}

func (c *bitCursor) close() { _ = c.it.Close() }

// next finds the least address at or above a. Addresses must not fall from call to call.
func (c *bitCursor) next(a Address) (Address, bool) {
	for {
		if !c.loaded || c.bucket < bucketOf(a) {
			if !c.it.SeekGE(appendPriorityKey(nil, c.priority, bucketOf(a))) {
				check(c.it.Err())
				return 0, false
			}
			value, err := c.it.Value()
			check(err)
			check(c.bits.decode(value))
			c.bucket, c.loaded = lastU64(c.it.Key()), true
		}
		first := bucketFirst(c.bucket)
		if offset := c.bits.next(max(a, first) - first); offset < bucketSize {
			return first + offset, true
		}
		a = first + bucketSize
	}
}
