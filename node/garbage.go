package node

import (
	"context"
	"os"
	"runtime/debug"
	runtimemetrics "runtime/metrics"
	"sync"
	"time"
)

// garbageBytes is the garbage that a host lets pile up, unless that is more than its live heap or less than half.
const garbageBytes = 96 << 20

// limitGarbage lowers GOGC from 100 to 50 as the live heap grows, until stop is called. A large message is copied
// about ten times on its way to the disks, and Go's default would double that peak. A GOGC in the environment holds.
func limitGarbage(p Profile) (stop func()) {
	if _, set := os.LookupEnv("GOGC"); set || p == ProfileManyShards {
		return func() {}
	}
	ctx, cancel := context.WithCancel(context.Background())
	var following sync.WaitGroup
	following.Go(func() { followHeap(ctx) })
	return func() { cancel(); following.Wait() }
}

func followHeap(ctx context.Context) {
	live := []runtimemetrics.Sample{{Name: "/gc/heap/live:bytes"}}
	tick := time.Tick(250 * time.Millisecond)
	for percent := 100; ; {
		select {
		case <-ctx.Done():
			return
		case <-tick:
		}
		runtimemetrics.Read(live)
		if want := garbagePercent(live[0].Value.Uint64()); want != percent {
			percent = want
			debug.SetGCPercent(percent)
		}
	}
}

// garbagePercent moves in steps of ten, because each change stops the world.
func garbagePercent(liveBytes uint64) int {
	return 10 * int(min(max(10*garbageBytes/max(liveBytes, 1), 5), 10))
}
