package node

import (
	"context"
	"os"
	"runtime"
	"runtime/debug"
	runtimemetrics "runtime/metrics"
	"sync"
	"time"

	"github.com/tierq/tierq/node/internal/memory"
)

// garbageBytes is the garbage that a host lets pile up, unless that is more than its live heap and floor, or less
// than half of the live heap.
const garbageBytes = 96 << 20

// floorBytes of a full host's heap are allocated and never touched, so they take no memory. The collector counts them
// as live, and runs less often while the real heap is small. A high GOGC would multiply a sudden peak too.
const floorBytes = 48 << 20

// coldGarbageBytes is the least garbage that a full host lets pile up once its shards go cold. Each wake allocates a
// replica, and each collection walks the whole catalog.
const coldGarbageBytes = 256 << 20

// floorFrom is the memory limit from which a host has that floor. The floor counts against the runtime's soft limit.
const floorFrom = 1 << 30

// limitGarbage lowers GOGC from 100 to 50 as the live heap grows, until stop is called. A large message is copied
// about ten times on its way to the disks, and Go's default would double that peak. A GOGC in the environment holds.
// untouched is the size of the floor.
func limitGarbage(p Profile, role Role, limit memory.Limit, cools func() bool) (stop func(), untouched uint64) {
	if _, set := os.LookupEnv("GOGC"); set || p == ProfileManyShards {
		return func() {}, 0
	}
	ctx, cancel := context.WithCancel(context.Background())
	var following sync.WaitGroup
	var floor []byte
	if role != RoleWitness && (limit.Bytes == 0 || limit.Bytes >= floorFrom) {
		floor = make([]byte, floorBytes)
	}
	following.Go(func() { followHeap(ctx, uint64(len(floor)), cools); runtime.KeepAlive(floor) })
	return func() { cancel(); following.Wait() }, uint64(len(floor))
}

func followHeap(ctx context.Context, floor uint64, cools func() bool) {
	live := []runtimemetrics.Sample{{Name: "/gc/heap/live:bytes"}}
	tick := time.Tick(250 * time.Millisecond)
	for percent := 100; ; {
		select {
		case <-ctx.Done():
			return
		case <-tick:
		}
		runtimemetrics.Read(live)
		want := percentAbove(floor, live[0].Value.Uint64())
		if floor > 0 && cools() {
			want = max(want, coldPercent(live[0].Value.Uint64()))
		}
		if want != percent {
			percent = want
			debug.SetGCPercent(percent)
		}
	}
}

// garbagePercent moves in steps of ten, because each change stops the world.
func garbagePercent(liveBytes uint64) int {
	return 10 * int(min(max(10*garbageBytes/max(liveBytes, 1), 5), 10))
}

// percentAbove is garbagePercent for a heap that includes a floor. The floor never adds to the garbage of a large heap.
func percentAbove(floor, heapBytes uint64) int {
	if heapBytes <= max(floor, garbageBytes) {
		return 100
	}
	live := heapBytes - floor
	garbage := max(live*uint64(garbagePercent(live))/100, garbageBytes)
	return 10 * int((10*garbage+heapBytes/2)/heapBytes)
}

// coldPercent is the GOGC that allows coldGarbageBytes, but at most twice the heap.
func coldPercent(heapBytes uint64) int {
	return 10 * int(min(10*coldGarbageBytes/max(heapBytes, 1), 20))
}
