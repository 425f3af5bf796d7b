package sqs

import (
	"github.com/tierq/tierq/node/internal/sqs/wire"
)

const maxEntries = 10

// checkEntries refuses a batch as a whole for its size or its ids.
func (c *call) checkEntries() error {
	switch n := len(c.Entries); {
	case n == 0:
		return wire.EmptyBatchRequest.With("There should be at least one %sRequestEntry in the request.", c.Action)
	case n > maxEntries:
		return wire.TooManyEntries.With(
			"Maximum number of entries per request are %d. You have sent %d.", maxEntries, n)
	}
	for i := range c.Entries {
		id := c.Entries[i].ID
		if !isShortName(id) {
			return wire.InvalidBatchEntryID.With("A batch entry id can only contain alphanumeric characters, " +
				"hyphens and underscores. It can be at most 80 letters long.")
		}
		for j := range i {
			if c.Entries[j].ID == id {
				return wire.BatchEntryIDsNotDistinct.With("Id %s repeated.", id)
			}
		}
	}
	return nil
}

// outcome is what has become of one entry. A nil err is success.
type outcome struct {
	done wire.Done
	err  error
}

// batchOf answers a batch from the outcomes of its entries.
func (c *call) batchOf(outcomeOf func(i int) outcome) *wire.Batch {
	b := new(wire.Batch)
	for i := range c.Entries {
		var fault *wire.Fault
		o := outcomeOf(i)
		if o.err != nil {
			fault = c.faultOf(o.err)
		}
		b.Add(c.Entries[i].ID, o.done, fault)
	}
	return b
}
