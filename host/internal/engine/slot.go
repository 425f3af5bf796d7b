package engine

// Slot lets another package attach a value of a private type to every Replica. The value lives as long as the replica
// runs, and needs no lookup by shard, which matters on the path of each message.
type Slot[T any] struct{ index int }

// slotTypes has a constructor for each slot. It changes only while packages are initialized.
var slotTypes []func() any

// NewSlot adds a zero T to every replica. Call it only in the initializer of a package-level variable.
func NewSlot[T any]() Slot[T] {
	slotTypes = append(slotTypes, func() any { return new(T) })
	return Slot[T]{index: len(slotTypes) - 1}
}

// Of returns the slot's value in a replica. T must do its own locking.
func (s Slot[T]) Of(r *Replica) *T { return r.slots[s.index].(*T) }

func newSlots() []any {
	slots := make([]any, len(slotTypes))
	for i, newValue := range slotTypes {
		slots[i] = newValue()
	}
	return slots
}
