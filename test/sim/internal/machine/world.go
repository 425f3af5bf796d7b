//go:build sim && linux && amd64

// Package machine simulates machines with their processes, disks and clocks, on virtual time.
//
// It needs the overlay of Go's library (package overlay). One goroutine runs at a time, until it blocks, and the seed
// chooses the next. Code that runs in a simulation therefore needs no locks, and takes no time.
package machine

import (
	"math/rand/v2"
	"net/netip"
	"runtime"
	"runtime/metrics"
	"sync"
	"testing/synctest"
	"time"
	"unsafe"

	"github.com/cespare/xxhash/v2"

	"github.com/tierq/tierq/internal/memnet"
	"github.com/tierq/tierq/internal/network"
	"github.com/tierq/tierq/test/sim/internal/outcome"
)

// World holds the machines and their network.
type World struct {
	Net *memnet.Net
	// OnPacket, if not nil, sees each write to a socket.
	OnPacket func(from *Machine, to netip.AddrPort, data []byte)
	// SharedLocks are package-level mutexes that a library holds during file operations. Real processes do not share
	// them, so they are let go while such an operation waits.
	SharedLocks []*sync.Mutex

	// Trace is a hash of the time and content of every write to a disk or a socket. Equal runs have equal traces.
	Trace uint64
	// Syncs counts the fsyncs, and Unsynced the pages and names that power losses have met unsynced.
	Syncs, PowerLosses, Unsynced int

	rand   *rand.Rand
	began  time.Time
	lastFD uintptr

	watchHeap chan struct{}
}

const (
	// firstFD is above all real descriptors, because Go closes a forgotten file outside its process.
	firstFD = 1 << 28
	// stepsPerCollection is the number of goroutine switches between two garbage collections.
	stepsPerCollection = 300_000
	// stepsPerInstant bounds the turns of goroutines, selects, system calls and looks at the clock between two moves of
	// the time. A loop without a pause would otherwise stop the time for good.
	stepsPerInstant = 500_000
)

// Run calls main on virtual time, outside any process. The program must have GOMAXPROCS=1 and GOGC=off, and main must
// end it: the goroutines of killed processes never end.
func Run(seed uint64, main func(*World)) {
	collect := make(chan struct{})
	go func() { // The collector reorders goroutines, so it runs from outside, while all of them wait.
		for range collect {
			runtime.GC()
			collect <- struct{}{}
		}
	}()
	kernel := func(trap uintptr, plain [5]uintptr, moved [5]unsafe.Pointer) (uintptr, uintptr) {
		n, errno := self().call(trap, &args{plain, moved})
		if errno != 0 {
			n = -1
		}
		return uintptr(n), uintptr(errno)
	}
	simLimitSteps(stepsPerInstant, outcome.Spin)
	simRun(seed, kernel, func(why, crashOutput any) { self().crash(why, crashOutput) }, func() {
		r := rand.New(rand.NewPCG(seed, 1))
		w := &World{Net: &memnet.Net{Window: 256 << 10, KeepAlive: true, Rand: r}, rand: r, lastFD: firstFD}
		w.began, w.watchHeap = time.Now(), make(chan struct{})
		network.Replace(sockets{w})
		go main(w)
		interval := time.Second
		for last := uint64(0); ; {
			if interval == time.Second && simSteps()-last > stepsPerCollection ||
				interval < time.Second && heapHasGrown() {
				synctest.Wait()
				collect <- struct{}{}
				<-collect
				last = simSteps()
			}
			select {
			case <-time.After(interval):
			case <-w.watchHeap:
				interval = 2 * time.Millisecond
			}
		}
	})
}

// ExpectManyHosts prepares for dozens of hosts. These can allocate more than the real machine has within one virtual
// second, so garbage is collected by the growth of the heap. Their periodic work also falls on the same instants, so an
// instant may have more steps.
func (w *World) ExpectManyHosts() {
	simLimitSteps(100*stepsPerInstant, outcome.Spin)
	w.watchHeap <- struct{}{}
}

func heapHasGrown() bool {
	samples := []metrics.Sample{{Name: "/memory/classes/heap/objects:bytes"}, {Name: "/gc/heap/live:bytes"}}
	metrics.Read(samples)
	return samples[0].Value.Uint64() > samples[1].Value.Uint64()*5/4+1<<30
}

// Elapsed returns the virtual time since the beginning.
func (w *World) Elapsed() time.Duration { return time.Since(w.began) }

// BusiestInstant returns the most steps that one instant has had.
func (w *World) BusiestInstant() uint64 { return simBusiest() }

// Outside runs f in no process, so that its files are real.
func Outside(f func()) {
	defer simEnter(simEnter(nil))
	f()
}

func (w *World) trace(data []byte) {
	const prime = 1099511628211
	w.Trace = (w.Trace ^ uint64(w.Elapsed())) * prime
	w.Trace = (w.Trace ^ xxhash.Sum64(data)) * prime
}

// around returns a time between a half and one and a half of d.
func (w *World) around(d time.Duration) time.Duration {
	return d/2 + time.Duration(w.rand.Int64N(int64(d)+1))
}
