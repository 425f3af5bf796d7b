package host

import (
	"reflect"
	"unsafe"

	"github.com/lni/dragonboat/v4"
)

// readSlots are the two buffers in which the engine queues a replica's reads. The engine never clears a slot. A request
// goes from its slot to a pool, and from there to another replica, to which the request may then point for good. Each
// stopped replica would so keep later ones in memory, at 250 KB each. The engine has no API for the slots.
type readSlots [2][]*dragonboat.RequestState

// readSlotsOf finds the slots of a running replica. They are empty if the replica has stopped.
func readSlotsOf(nh *dragonboat.NodeHost, shard uint64) (slots readSlots) {
	user, err := nh.GetNodeUser(shard)
	if err != nil {
		return slots
	}
	queue := reflect.ValueOf(user).Elem().FieldByName("node").Elem().FieldByName("incomingReadIndexes").Elem()
	for i, name := range []string{"left", "right"} {
		field := queue.FieldByName(name)
		readable := reflect.NewAt(field.Type(), unsafe.Pointer(field.UnsafeAddr()))
		slots[i] = *readable.Interface().(*[]*dragonboat.RequestState)
	}
	return slots
}

// clear must follow the replica's stop, after which the engine does not touch the slots.
func (s readSlots) clear() {
	clear(s[0])
	clear(s[1])
}
