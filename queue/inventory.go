package queue

import (
	"slices"

	"github.com/tierq/tierq/queue/store"
)

// messageRecordBytes is about what a message's pair takes beside the body, key and headers.
const messageRecordBytes = 40

// Inventory tells which messages a snapshot holds, mostly without reading the messages. Its errors are of the store, or
// wrap ErrCorrupt.
type Inventory struct{ Snapshot *store.Snapshot }

// Lineage returns a number that two states of a shard share only if an address means the same message in both. The
// number is 0 during an import, whose keys mean nothing yet.
func (v Inventory) Lineage() (_ uint64, err error) {
	defer recoverFault(&err)
	if _, importing, err := v.Snapshot.Get(importKey); importing || err != nil {
		return 0, err
	}
	return loadMeta(v.Snapshot).RecoveryNumber + 1, nil
}

// Sizes estimates the bytes of the pairs of all messages, of the messages above an address, and of the messages in
// place up to that address.
func (v Inventory) Sizes(split Address) (total, above, inPlaceUpTo uint64, err error) {
	defer recoverFault(&err)
	m := loadMeta(v.Snapshot)
	v.counts(0, func(bucket uint64, c countValue) bool {
		inPlace := c.bytes + c.messages*messageRecordBytes
		all := inPlace + c.parkedBytes + c.parked*messageRecordBytes
		total += all
		first, last := max(bucketFirst(bucket), 1), min(bucketLast(bucket), m.Last)
		if m.Line < last {
			first = max(first, m.Line+1)
		}
		switch {
		case split < first:
			above += all
		case split >= last:
			inPlaceUpTo += inPlace
		default:
			above += all * uint64(last-split) / uint64(last-first+1)
			inPlaceUpTo += inPlace * uint64(split-first+1) / uint64(last-first+1)
		}
		return true
	})
	return total, above, inPlaceUpTo, nil
}

// InPlace returns the next addresses of messages in place, beginning at from and ending with a bucket. The result is
// empty if no such message is left. pace is told of the bytes read; its error ends the work and is returned.
func (v Inventory) InPlace(from uint64, pace func(bytes int) error) (addresses []uint64, err error) {
	defer recoverFault(&err)
	m := loadMeta(v.Snapshot)
	v.counts(from/bucketSize, func(bucket uint64, c countValue) bool {
		if check(pace(0)); c.messages > 0 {
			addresses = v.inBucket(&m.Meta, bucket, c, pace)
			at, _ := slices.BinarySearch(addresses, from)
			addresses = addresses[at:]
		}
		return len(addresses) == 0
	})
	return addresses, nil
}

func (v Inventory) counts(from uint64, more func(bucket uint64, c countValue) bool) {
	v.each(appendKey1(nil, kindCount, from), []byte{kindCount + 1}, func(key, value []byte) bool {
		var c countValue
		check(c.decode(value))
		return more(lastU64(key), c)
	})
}

func (v Inventory) each(lower, upper []byte, more func(key, value []byte) bool) {
	it := openIter(v.Snapshot, lower, upper)
	defer it.Close()
	for ok := it.First(); ok; ok = it.Next() {
		value, err := it.Value()
		check(err)
		if check(verifyKey(it.Key())); !more(it.Key(), value) {
			return
		}
	}
	check(it.Err())
}

// inBucket rules out the addresses that are below the line, gone or parked. If as many addresses remain as the bucket
// counts, those addresses are the messages. Otherwise the messages are read.
func (v Inventory) inBucket(m *Meta, bucket uint64, c countValue, pace func(int) error) []uint64 {
	first, last := max(bucketFirst(bucket), m.Line+1), min(bucketLast(bucket), m.Last)
	var absent [bucketSize]bool
	if first <= last && uint64(last-first+1) != c.messages {
		v.markGone(first, last, &absent)
		for _, a := range v.stored(kindParked, bucket, pace) {
			absent[a%bucketSize] = true
		}
	}
	addresses := make([]uint64, 0, min(c.messages, bucketSize))
	for a := first; a <= last; a++ {
		if !absent[a%bucketSize] {
			addresses = append(addresses, uint64(a))
		}
	}
	if uint64(len(addresses)) != c.messages {
		addresses = v.stored(kindMessage, bucket, pace)
	}
	if uint64(len(addresses)) != c.messages {
		check(corruptf("bucket %d: %d messages counted, %d found", bucket, c.messages, len(addresses)))
	}
	return addresses
}

func (v Inventory) markGone(first, last Address, absent *[bucketSize]bool) {
	it := openIter(v.Snapshot, appendDoneKey(nil, goneSet, 0, 0), appendDoneKey(nil, goneSet, lanes, 0))
	defer it.Close()
	for lane := range lanes {
		for ok := it.SeekLT(appendDoneKey(nil, goneSet, lane, last+1)); ok; ok = it.Prev() {
			check(verifyKey(it.Key()))
			value, err := it.Value()
			check(err)
			end, err := decodeDone(value)
			if check(err); int(it.Key()[9]) != lane || end < first {
				break
			}
			for a := max(Address(lastU64(it.Key())), firstInLane(lane, first-1)); a <= min(end, last); a += lanes {
				absent[a%bucketSize] = true
			}
		}
		check(it.Err())
	}
}

func (v Inventory) stored(kind byte, bucket uint64, pace func(int) error) (addresses []uint64) {
	first := bucket * bucketSize
	v.each(appendKey1(nil, kind, first), appendKey1(nil, kind, first+bucketSize), func(key, value []byte) bool {
		check(pace(len(key) + len(value)))
		addresses = append(addresses, lastU64(key))
		return true
	})
	return addresses
}
