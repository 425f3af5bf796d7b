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

// engineNode returns dragonboat's private node struct of a running replica, by reflection. The value is not valid if
// the replica has stopped.
//
// A new version of dragonboat must pass this file's tests.
func engineNode(nh *dragonboat.NodeHost, shard uint64) reflect.Value {
	user, err := nh.GetNodeUser(shard)
	if err != nil {
		return reflect.Value{}
	}
	return reflect.ValueOf(user).Elem().FieldByName("node").Elem()
}

// lockRaft returns dragonboat's private Raft state of a running replica, and holds its lock until unlock. If the
// replica has stopped, the value is not valid and unlock is nil.
func lockRaft(nh *dragonboat.NodeHost, shard uint64) (raft reflect.Value, unlock func()) {
	node := engineNode(nh, shard)
	if !node.IsValid() {
		return raft, nil
	}
	mu := privateField[sync.Mutex](node, "raftMu")
	mu.Lock()
	return node.FieldByName("p").FieldByName("raft").Elem(), mu.Unlock
}

// readSlots are the two buffers in which dragonboat queues a replica's read requests. The host must clear them when the
// replica stops, or they leak memory.
//
// Dragonboat never clears a slot, so the slot still points to its request after the request has finished. The request
// goes back to a pool, and another replica reuses it. From then on, the request may point to that other replica. The
// slots of one stopped replica could thus keep other stopped replicas in memory, at 250 KB each.
type readSlots [2][]*dragonboat.RequestState

// readSlotsOf finds the two arrays in which dragonboat queues a running replica's quorum reads. They are empty if the
// replica has stopped.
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

// privateField returns a pointer to a private field of one of dragonboat's structs. It panics if the field has another
// type.
func privateField[T any](of reflect.Value, name string) *T {
	field := of.FieldByName(name)
	return reflect.NewAt(field.Type(), unsafe.Pointer(field.UnsafeAddr())).Interface().(*T)
}

// dropReadyMarks removes a stopped shard from dragonboat's private sets of shards that are ready for work. Dragonboat
// adds a shard to these sets at each start and stop, and never reads or empties them. A deleted queue would otherwise
// keep about 200 bytes until the host stops. The result is the number of sets that had the shard.
func dropReadyMarks(nh *dragonboat.NodeHost, shard uint64) (dropped int) {
	e := reflect.ValueOf(nh).Elem().FieldByName("engine").Elem()
	for _, work := range []reflect.Value{
		e.FieldByName("stepCCIReady"), e.FieldByName("commitCCIReady"), e.FieldByName("applyCCIReady"),
		e.FieldByName("wp").Elem().FieldByName("cciReady"),
		e.FieldByName("commitWorkReady"), // Nobody reads this set unless NotifyCommit is set.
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

// clear drops the requests in the slots. It must follow the replica's stop, after which dragonboat does not touch them.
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

// setRequestClock tells a replica that has just started the engine's present tick count, from which the replica
// computes the deadlines of its requests. Without this call, the replica would compute them from 0 until its first
// tick. At that tick its count would jump to the engine's, and all its pending requests would time out.
func (e *Engine) setRequestClock(run *Replica) {
	// The highest tick of several running replicas is used, because a replica's clock stands still while it installs a
	// snapshot.
	const asked = 4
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
