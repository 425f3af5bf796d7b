package engine

import (
	"cmp"
	"reflect"
	"sync"
	"sync/atomic"
	"unsafe"

	"github.com/lni/dragonboat/v4"
	"github.com/lni/dragonboat/v4/raftpb"
)

// engineNode is the inside of a running replica, for two things that the engine has no API for. It is not valid if the
// replica has stopped.
func engineNode(nh *dragonboat.NodeHost, shard uint64) reflect.Value {
	user, err := nh.GetNodeUser(shard)
	if err != nil {
		return reflect.Value{}
	}
	return reflect.ValueOf(user).Elem().FieldByName("node").Elem()
}

// readSlots are the two buffers in which the engine queues a replica's reads. The engine never clears a slot. A request
// goes from its slot to a pool, and from there to another replica, to which the request may then point for good. Each
// stopped replica would so keep later ones in memory, at 250 KB each.
type readSlots [2][]*dragonboat.RequestState

// readSlotsOf finds the slots of a running replica. They are empty if the replica has stopped.
func readSlotsOf(nh *dragonboat.NodeHost, shard uint64) (slots readSlots) {
	node := engineNode(nh, shard)
	if !node.IsValid() {
		return slots
	}
	queue := node.FieldByName("incomingReadIndexes").Elem()
	for i, name := range []string{"left", "right"} {
		slots[i] = *privateField[[]*dragonboat.RequestState](queue, name)
	}
	return slots
}

// privateField points to a field of one of the engine's structs. It panics if the field has another type.
func privateField[T any](of reflect.Value, name string) *T {
	field := of.FieldByName(name)
	return reflect.NewAt(field.Type(), unsafe.Pointer(field.UnsafeAddr())).Interface().(*T)
}

// dropReadyMarks takes a stopped shard out of the sets that the engine fills at each start and stop, and never reads.
// A deleted queue would otherwise keep about 200 bytes until the host's end. It returns how many sets had the shard.
func dropReadyMarks(nh *dragonboat.NodeHost, shard uint64) (dropped int) {
	e := reflect.ValueOf(nh).Elem().FieldByName("engine").Elem()
	for _, work := range []reflect.Value{
		e.FieldByName("stepCCIReady"), e.FieldByName("commitCCIReady"), e.FieldByName("applyCCIReady"),
		e.FieldByName("wp").Elem().FieldByName("cciReady"),
		e.FieldByName("commitWorkReady"), // It has no worker without NotifyCommit.
	} {
		sets := work.Elem().FieldByName("maps")
		set := sets.Index(int(shard % uint64(sets.Len()))).Elem()
		mu := privateField[sync.Mutex](set, "mu")
		mu.Lock()
		ready := *privateField[map[uint64]struct{}](set, "ready")
		if _, marked := ready[shard]; marked {
			delete(ready, shard)
			dropped++
		}
		mu.Unlock()
	}
	return dropped
}

// clear must follow the replica's stop, after which the engine does not touch the slots.
func (s readSlots) clear() {
	clear(s[0])
	clear(s[1])
}

// requestClock returns the tick from which a replica counts the deadlines of its requests; 0 before its first tick.
func requestClock(nh *dragonboat.NodeHost, shard uint64) uint64 {
	node := engineNode(nh, shard)
	if !node.IsValid() {
		return 0
	}
	tick := node.FieldByName("pendingReadIndexes").FieldByName("ltick")
	return atomic.LoadUint64((*uint64)(tick.Addr().UnsafePointer()))
}

// setRequestClock gives a started replica the engine's tick. The replica would count from 0 until its first tick, which
// then jumps to the engine's, and so ends all its requests as timed out.
func (e *Engine) setRequestClock(run *Replica) {
	const asked = 4 // One replica's clock stands still while that replica installs a state.
	var tick uint64
	n := 0
	for shard := range e.replicas.Range {
		if other := requestClock(e.nodeHost, shard.(uint64)); other > 0 {
			tick = max(tick, other)
			if n++; n == asked {
				break
			}
		}
	}
	e.Inject(raftpb.Message{
		Type: raftpb.LocalTick, ShardID: run.Shard, To: uint64(run.ID), From: uint64(run.ID),
		Hint: cmp.Or(tick, uint64(e.Tasks.Uptime()/e.RTT)),
	})
}
