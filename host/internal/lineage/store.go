package lineage

import (
	"bytes"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/tierq/tierq/host/peer/peerv1"
)

// keptRuns bounds the runs that a directory remembers. Points of earlier runs count as passed.
const keptRuns = 32

// Options are what a Store needs of its host.
type Options struct {
	Incarnation uint64
	// Write replaces the store's file, durably.
	Write func([]byte) error
	// Registered says whether the catalog has accepted the incarnation. It must not block.
	Registered func() bool
	// OnOutdated is called once, if the directory turns out to be outdated after Begin. It must not block.
	OnOutdated func(why string)
}

// Store holds a directory's own lineage, and the newest point of each other host. Its methods may be called from any
// goroutine.
type Store struct {
	o    Options
	news chan struct{}

	saveMu sync.Mutex // held during a write, before mu
	saved  []byte

	mu        sync.Mutex
	rec       record
	lastBatch func() uint64            // nil before Begin
	told      map[uint64]*peerv1.Point // by host: what waits for Begin
}

// Open returns the store in a file's content, which is empty if there is no file. A damaged file gives an empty store
// and an error: the other hosts then find the directory outdated.
func Open(file []byte, o Options) (b *Store, err error) {
	b = &Store{o: o, news: make(chan struct{}, 1), told: make(map[uint64]*peerv1.Point)}
	if len(file) > 0 {
		b.rec, err = decode(file)
	}
	if b.rec.Seen == nil {
		b.rec.Seen = make(map[uint64]point)
	}
	b.saved = b.rec.encode()
	return b, err
}

// Outdated returns why the directory was found outdated; "" if it was not.
func (b *Store) Outdated() string {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.rec.Verdict == nil {
		return ""
	}
	return b.rec.Verdict.Why
}

// OutdatedWithoutLog is Outdated for a directory whose log is lost. It first judges the runs by what the other hosts
// have told so far.
func (b *Store) OutdatedWithoutLog() string {
	b.mu.Lock()
	for hostID, p := range b.told {
		b.judgeLocked(hostID, p, math.MaxUint64)
	}
	b.mu.Unlock()
	return b.Outdated()
}

// Begin judges the directory by what the other hosts have told so far, and records a new run unless the directory is
// outdated. Both are durable on return. lastBatch reads the open Raft log.
func (b *Store) Begin(lastBatch func() uint64, now time.Time) (outdated string, err error) {
	b.mu.Lock()
	batch := lastBatch()
	if n := len(b.rec.Runs); n > 0 && batch < b.rec.Runs[n-1].From {
		b.mu.Unlock()
		return "its Raft log is older than its last start", nil // Every start finds this, so nothing is recorded.
	}
	for hostID, p := range b.told {
		b.judgeLocked(hostID, p, batch)
	}
	if b.rec.Verdict == nil {
		b.rec.Runs = append(b.rec.Runs, run{Number: b.nextRunLocked(now), From: batch})
		if n := len(b.rec.Runs); n > keptRuns {
			b.rec.Runs = slices.Clone(b.rec.Runs[n-keptRuns:])
			b.rec.Floor = b.rec.Runs[0].Number
		}
		b.lastBatch = lastBatch
	}
	b.mu.Unlock()
	return b.Outdated(), b.Save()
}

// Renew lifts a verdict, and makes all earlier points count as passed. The host must have given up every replica, and
// must begin with an empty log. Renew is durable on return.
func (b *Store) Renew(now time.Time) error {
	b.mu.Lock()
	b.rec.Floor = b.nextRunLocked(now)
	b.rec.Runs, b.rec.Verdict = nil, nil
	b.mu.Unlock()
	return b.Save()
}

// nextRunLocked returns a number above all known runs. The clock puts the number above the runs that a copy has
// missed, and the random part keeps two copies with a slow clock apart.
func (b *Store) nextRunLocked(now time.Time) uint64 {
	most := max(uint64(max(now.UnixNano(), 0)), b.rec.Floor)
	for _, r := range b.rec.Runs {
		most = max(most, r.Number)
	}
	for _, p := range b.told {
		most = max(most, p.Run)
	}
	if v := b.rec.Verdict; v != nil {
		most = max(most, v.Run)
	}
	return most + 1 + rand.Uint64N(1<<20)
}

func (b *Store) lineageLocked(floor uint64, runs []run, batch uint64) *peerv1.Lineage {
	l := &peerv1.Lineage{Incarnation: b.o.Incarnation, Floor: floor, Batch: batch}
	for _, r := range runs {
		l.Runs = append(l.Runs, &peerv1.Lineage_Run{Number: r.Number, From: r.From})
	}
	return l
}

// judgeLocked returns true if it has passed the first verdict.
func (b *Store) judgeLocked(hostID uint64, p *peerv1.Point, batch uint64) bool {
	if b.rec.Verdict != nil || passed(b.lineageLocked(b.rec.Floor, b.rec.Runs, batch), p) {
		return false
	}
	b.rec.Verdict = &verdict{Why: fmt.Sprintf("host %d has seen a later state of it", hostID), Run: p.Run}
	return true
}

// Compare judges the directory by the point that another host remembers, which may be nil. Before Begin, the point
// waits.
func (b *Store) Compare(hostID uint64, p *peerv1.Point) {
	if p == nil || p.Incarnation != b.o.Incarnation { // The catalog refuses a wrong incarnation.
		return
	}
	b.mu.Lock()
	found := false
	if b.lastBatch == nil {
		b.told[hostID] = p
	} else {
		found = b.judgeLocked(hostID, p, b.lastBatch())
	}
	b.mu.Unlock()
	if found {
		b.announce()
	}
}

// Condemn passes a verdict on other evidence than a point. It does nothing before Begin.
func (b *Store) Condemn(why string) {
	b.mu.Lock()
	found := b.lastBatch != nil && b.rec.Verdict == nil
	if found {
		b.rec.Verdict = &verdict{Why: why}
	}
	b.mu.Unlock()
	if found {
		b.announce()
	}
}

func (b *Store) announce() {
	b.o.OnOutdated(b.Outdated())
	b.wantSave()
}

// Own returns the directory's lineage for a report; only the present run unless whole. It is nil before Begin.
func (b *Store) Own(whole bool) *peerv1.Lineage {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.lastBatch == nil {
		return nil
	}
	floor, runs := b.rec.Floor, b.rec.Runs
	if !whole {
		floor, runs = 0, runs[len(runs)-1:]
	}
	l := b.lineageLocked(floor, runs, b.lastBatch())
	l.Registered = b.o.Registered()
	return l
}

// Seen returns the newest point of another host; nil if none is known.
func (b *Store) Seen(hostID uint64) *peerv1.Point {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.seenLocked(hostID)
}

func (b *Store) seenLocked(hostID uint64) *peerv1.Point {
	p, ok := b.rec.Seen[hostID]
	if !ok {
		return nil
	}
	return &peerv1.Point{Incarnation: p.Incarnation, Run: p.Run, Batch: p.Batch}
}

// Follow remembers where another host's directory is now. It returns false, and changes nothing, if the lineage does
// not pass the point that is remembered.
//
// The reports of such an outdated process are ignored. A copy that has replaced a frozen host thus keeps running, and
// the original stops.
func (b *Store) Follow(hostID uint64, l *peerv1.Lineage) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	seen := b.seenLocked(hostID)
	switch {
	case len(l.GetRuns()) == 0:
		// An older version may begin a new log without a record, so the point would mislead after the next upgrade.
		delete(b.rec.Seen, hostID)
	case seen.GetIncarnation() != l.Incarnation && !l.Registered:
		return true // An empty disk under a known id must not outdate the right directory.
	case seen.GetIncarnation() == l.Incarnation && !passed(l, seen):
		return false
	default:
		p := newest(l)
		b.rec.Seen[hostID] = point{p.Incarnation, p.Run, p.Batch}
	}
	if b.rec.Seen[hostID].Run != seen.GetRun() {
		b.wantSave()
	}
	return true
}

// Forget drops the points of the hosts that are gone.
func (b *Store) Forget(gone func(hostID uint64) bool) {
	b.mu.Lock()
	defer b.mu.Unlock()
	maps.DeleteFunc(b.rec.Seen, func(hostID uint64, _ point) bool { return gone(hostID) })
}

// News signals a change that should be saved at once: a verdict, or another host's new run.
func (b *Store) News() <-chan struct{} { return b.news }

func (b *Store) wantSave() {
	select {
	case b.news <- struct{}{}:
	default:
	}
}

// Save writes the store if it has changed.
func (b *Store) Save() error {
	b.saveMu.Lock()
	defer b.saveMu.Unlock()
	b.mu.Lock()
	content := b.rec.encode()
	b.mu.Unlock()
	if bytes.Equal(content, b.saved) {
		return nil
	}
	if err := b.o.Write(content); err != nil {
		return fmt.Errorf("write the lineage: %w", err)
	}
	b.saved = content
	return nil
}
