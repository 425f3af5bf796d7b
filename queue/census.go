package queue

import (
	"cmp"

	"github.com/cespare/xxhash/v2"
)

// Census checks that a state has the messages that its count records and its meta record say. It takes the pairs in any
// order, and its memory does not grow. The zero value is ready.
type Census struct {
	found, counted          Counters
	any, hasMeta, importing bool
	// balance adds a weight for each message, and takes the same weight away for each counted message.
	balance uint64
	err     error
}

func bucketWeight(kind byte, bucket uint64) uint64 {
	var key [9]byte
	return xxhash.Sum64(appendKey1(key[:0], kind, bucket)) | 1
}

// AddInPlace counts a message in place whose pair is not given to Add.
func (c *Census) AddInPlace(address uint64) {
	c.found.Messages++
	c.balance += bucketWeight(kindMessage, address/bucketSize)
}

// Add counts a pair.
func (c *Census) Add(key, value []byte) {
	if c.err = cmp.Or(c.err, verifyKey(key)); c.err != nil {
		return
	}
	c.any = true
	switch key[0] {
	case kindMeta:
		var m metaValue
		c.err = m.decode(value)
		c.counted, c.hasMeta = m.Counters, true
	case kindMessage:
		c.AddInPlace(lastU64(key))
	case kindParked:
		c.found.Messages++
		c.found.Parked++
		c.balance += bucketWeight(kindParked, lastU64(key)/bucketSize)
	case kindCount:
		var v countValue
		c.err = v.decode(value)
		bucket := lastU64(key)
		c.balance -= v.messages*bucketWeight(kindMessage, bucket) + v.parked*bucketWeight(kindParked, bucket)
	case kindImport:
		c.importing = true
	}
}

// Check returns an error that wraps ErrCorrupt if the numbers differ. The numbers mean nothing during an import.
func (c *Census) Check() error {
	switch {
	case c.err != nil || c.importing:
		return c.err
	case c.any && !c.hasMeta:
		return corruptf("the meta record is missing")
	case c.found.Messages != c.counted.Messages || c.found.Parked != c.counted.Parked:
		return corruptf("%d messages (%d parked) counted, %d (%d parked) found",
			c.counted.Messages, c.counted.Parked, c.found.Messages, c.found.Parked)
	case c.balance != 0:
		return corruptf("a bucket has other messages than its count record says")
	}
	return nil
}
