package check

import "fmt"

// Order checks G6 in one partition of a queue with one producer, whose messages have rising ids.
type Order struct {
	stored []*stored
}

type stored struct {
	id, address uint64
	key         string
	finishing   bool
}

// Stored takes the address of a message. Messages without key order have no key.
func (o *Order) Stored(id, address uint64, key string) error {
	for _, other := range o.stored {
		if other.id == id {
			return nil
		}
		if (other.id < id) != (other.address < address) {
			return fmt.Errorf("message %d has address %d, and message %d has address %d", other.id, other.address,
				id, address)
		}
	}
	o.stored = append(o.stored, &stored{id: id, address: address, key: key})
	return nil
}

// Delivered takes a delivery of a message that was never redriven.
func (o *Order) Delivered(id, address uint64, key string) error {
	for _, other := range o.stored {
		if key != "" && other.key == key && other.address < address && !other.finishing {
			return fmt.Errorf("message %d of key %q is delivered before message %d is finished", id, key, other.id)
		}
	}
	return nil
}

// Finishing notes that a consumer is about to ack or reject a message.
func (o *Order) Finishing(id uint64) {
	for _, s := range o.stored {
		s.finishing = s.finishing || s.id == id
	}
}
