package swarm

import (
	"sync"
	"sync/atomic"
)

const (
	phaseListing  = "listing"
	phaseCopying  = "copying"
	phaseBuilding = "building"
)

// Progress describes a fetch.
type Progress struct {
	// Phase is listing, copying (from sources) or building (from the member's own records).
	Phase string
	// Steps grows with any work, and while the fetch waits for a rate.
	Steps uint64
	// MissingBytes is an estimate until the end, and includes FetchedBytes. ReusedBytes were on the member's disk.
	MissingBytes, FetchedBytes, ReusedBytes uint64
	Sources                                 []SourceProgress
}

// SourceProgress describes one source of a fetch.
type SourceProgress struct {
	// Bytes counts the host's replies.
	Host, Bytes uint64
	// LeftOut is a Fault or "older_version"; empty while the source is in use.
	LeftOut string
}

// gauge holds the numbers of a fetch.
type gauge struct {
	steps atomic.Uint64

	mu  sync.Mutex
	now Progress
}

func (g *gauge) beat() error {
	g.steps.Add(1)
	return nil
}

func (g *gauge) change(f func(*Progress)) {
	g.steps.Add(1)
	g.mu.Lock()
	defer g.mu.Unlock()
	f(&g.now)
}

func (g *gauge) read() Progress {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.now
}

func (f *fetch) report() {
	p := f.gauge.read()
	p.Steps, p.Sources = f.gauge.steps.Load(), f.roster.progress()
	f.Progress(p)
}
