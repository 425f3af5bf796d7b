package memory

import (
	"context"
	"fmt"
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
	"time"
)

const (
	sampleEvery = 100 * time.Millisecond
	// collectEvery is how often a collection is forced while the use is high. An idle process would keep its last
	// figure for two minutes.
	collectEvery = time.Second
	// smallBytes is the limit up to which the C library's allocator is tuned for space, and not for speed.
	smallBytes = 2 << 30
)

// Process keeps this process within a limit. It gives Go's collector what the program's code and the C library leave,
// and feeds a gauge. Only one may run at a time.
type Process struct {
	gauge *Gauge
	// store is the most that the store should take outside Go's heap, and untouched is heap that takes no memory.
	store, untouched uint64
	goLimit          int64
	// outsidePeak is the recent peak of the C library's memory, and halves in about 4 s. The store's buffers for large
	// bodies come and go faster than the collector could make room for them.
	outsidePeak uint64
}

// Manage sets the runtime's soft limit for the gauge's limit. The caller must call Run next. store is the store's
// memory outside Go's heap, and untouched is heap that the process never writes.
func Manage(g *Gauge, store, untouched uint64) *Process {
	if g.limit.Bytes <= smallBytes {
		limitMalloc()
	}
	p := &Process{gauge: g, store: store, untouched: untouched}
	p.limitGo(p.read())
	return p
}

// Run follows the process until ctx ends, and then gives the runtime its former limit. It calls onChange whenever the
// gauge's IsLow changes.
func (p *Process) Run(ctx context.Context, onChange func()) {
	defer debug.SetMemoryLimit(givenGoLimit())
	ticker := time.NewTicker(sampleEvery)
	defer ticker.Stop()
	for g, freed := p.gauge, time.Now(); ; {
		select {
		case <-ctx.Done():
			return
		case <-ticker.C:
		}
		u := p.read()
		used := u.live + u.outside
		high, fragmented := used > g.limit.LowBytes() || g.IsLow(), u.outside > p.store+g.limit.Bytes/32
		if (high || fragmented) && time.Since(freed) >= collectEvery {
			if trimMalloc(); high {
				runtime.GC()
			}
			// A collection also counts what is allocated while it runs, so a single figure may be too high.
			u, freed = p.read(), time.Now()
			used = min(used, u.live+u.outside)
		}
		p.limitGo(u)
		if g.Observe(used, time.Now()) {
			onChange()
		}
	}
}

// limitGo sets the runtime's soft limit. GOMEMLIMIT holds as it is if it is the host's limit, or the lower one. Each
// change stops the world, so small changes are left out.
func (p *Process) limitGo(u usage) {
	limit := p.gauge.limit
	if limit.Source == FromEnv {
		return
	}
	share := max(limit.Bytes, LeastBytes) / 100 * residentPercent
	p.outsidePeak = max(u.outside, p.outsidePeak-p.outsidePeak/64)
	want := min(givenGoLimit(), int64(share-min(p.outsidePeak+u.code, share/2)+p.untouched))
	if step := int64(share / 64); want < p.goLimit-step || want > p.goLimit+step {
		p.goLimit = want
		debug.SetMemoryLimit(want)
	}
}

// usage is the memory of the process, in bytes.
type usage struct {
	live    uint64 // the heap that the last collection has found alive, and the runtime's memory beside the heap
	outside uint64 // what the C library holds
	code    uint64 // pages of the program's file, which the kernel can drop
}

func (p *Process) read() usage {
	samples := []metrics.Sample{
		{Name: "/memory/classes/total:bytes"}, {Name: "/memory/classes/heap/released:bytes"},
		{Name: "/gc/heap/live:bytes"}, {Name: "/memory/classes/heap/stacks:bytes"},
		{Name: "/memory/classes/metadata/mspan/inuse:bytes"}, {Name: "/memory/classes/metadata/other:bytes"},
		{Name: "/memory/classes/other:bytes"},
	}
	metrics.Read(samples)
	u := usage{outside: p.store}
	for _, s := range samples[2:] {
		u.live += s.Value.Uint64()
	}
	u.live = less(u.live, p.untouched)
	if anonymous, code, ok := resident(); ok {
		ofGo := less(samples[0].Value.Uint64()-samples[1].Value.Uint64(), p.untouched)
		u.outside, u.code = less(anonymous, ofGo), code
	}
	return u
}

func less(a, b uint64) uint64 { return a - min(a, b) }

// resident returns the pages of this process that are in memory. Only Linux says.
func resident() (anonymous, ofFiles uint64, ok bool) {
	text, err := os.ReadFile("/proc/self/statm")
	if err != nil {
		return 0, 0, false
	}
	var size, all uint64
	_, err = fmt.Sscan(string(text), &size, &all, &ofFiles)
	page := uint64(os.Getpagesize())
	return less(all, ofFiles) * page, ofFiles * page, err == nil
}
