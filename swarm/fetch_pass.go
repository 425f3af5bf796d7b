package swarm

import (
	"context"
	"fmt"

	"golang.org/x/sync/errgroup"
	"golang.org/x/sync/semaphore"
)

const (
	// windowBytes bounds the lists whose pairs are in memory. A larger list is there alone.
	windowBytes = 4 * listBytes
	// roomEveryBytes is how much is written between two questions for room.
	roomEveryBytes = 4 << 20
)

// pass goes once through the keys of a listing. One goroutine plans: it compares each list with the member's pairs, and
// starts the reads of the rest. Another goroutine writes the results in order of key.
type pass struct {
	*fetch
	listing
	whole  bool
	group  *errgroup.Group
	window *semaphore.Weighted
	lots   chan *lot

	// The planner owns these fields.
	drop      []Range
	batchSize uint64 // of a merge

	// The writer owns these fields.
	census         Census
	toStage, toGet uint64 // estimates of the bytes that are still to come
	allowed        uint64 // bytes that may be written before the next question for room
	passed         uint64 // bytes of the state that are done
}

func newPass(f *fetch, l listing, whole bool) *pass {
	p := &pass{fetch: f, listing: l, whole: whole, window: semaphore.NewWeighted(windowBytes),
		lots: make(chan *lot, 64), census: f.opts.NewCensus(), toStage: l.totalBytes, toGet: l.newBytes}
	if !whole {
		p.toStage = 2 * l.newBytes
	}
	if f.Heal {
		p.toGet = 0
	}
	return p
}

func (p *pass) run(ctx context.Context) (Fetched, error) {
	p.account(phaseListing, 0)
	rest := Range{[]byte{kindMessage}, endOfKeys}
	if !p.whole {
		if err := p.keepOldMessages(ctx); err != nil {
			return Fetched{}, err
		}
		rest.Lower = addressKey(p.own.Last + 1)
	}
	// The keys below the messages always change. They come last, so that a resumed fetch has passed its staged
	// messages when it first asks for room.
	if err := p.copy(ctx, rest, Range{[]byte{0}, []byte{kindMessage}}); err != nil {
		return Fetched{}, err
	}
	if err := p.census.Check(); err != nil {
		return Fetched{}, p.blame(ctx, p.lister, FaultMissing, fmt.Errorf("%w: %v", errMissing, err))
	}
	p.toGet = 0
	p.account(phaseBuilding, 0)
	return Fetched{Index: p.index, Anchor: p.anchor, Whole: p.whole, Drop: p.sortedDrop()}, nil
}

func (p *pass) copy(ctx context.Context, ranges ...Range) error {
	p.group, ctx = errgroup.WithContext(ctx)
	p.group.Go(func() error {
		defer close(p.lots)
		for _, keys := range ranges {
			if err := p.plan(ctx, keys); err != nil {
				return err
			}
		}
		return nil
	})
	p.group.Go(func() error {
		for l := range p.lots {
			if err := p.write(ctx, l); err != nil {
				return err
			}
		}
		return nil
	})
	return p.group.Wait()
}

func (p *pass) plan(ctx context.Context, keys Range) error {
	for below(keys.Lower, keys.Upper) {
		var list spanList
		q := fetchRequest{op: fetchList, listing: p.id, keys: keys}
		err := p.ask(ctx, p.lister, q, nil, func(body []byte) (err error) {
			list, err = decodeSpanList(body, keys)
			return err
		})
		if err != nil {
			return err
		}
		l := newLot(list)
		if p.window.Acquire(ctx, l.weight()) != nil {
			return context.Cause(ctx)
		}
		if err := p.compare(l); err != nil {
			return err
		}
		if err := p.startReads(ctx, l); err != nil {
			return err
		}
		select {
		case p.lots <- l:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
		keys.Lower = list.keys.Upper
	}
	return nil
}

// compare finds the spans that the member has. A whole state prefers the stage, which spares a write. A merge prefers
// the member's own state, which keeps the batch small.
func (p *pass) compare(l *lot) (err error) {
	if !p.whole {
		if err := p.keepOwn(l); err != nil {
			return err
		}
	}
	if l.stale, err = sift(p.Stage.Cursor, l.spanList, l.keep(fromStage)); err != nil {
		return fmt.Errorf("read the stage: %w", err)
	}
	if p.whole && l.bytesFrom(fromSource) > 0 {
		_, _ = sift(p.Own.Cursor, l.spanList, l.keep(fromCopy)) // an unreadable pair is a missing pair
	}
	return nil
}

func (p *pass) write(ctx context.Context, l *lot) error {
	for range l.reads {
		select {
		case <-l.arrived:
		case <-ctx.Done():
			return context.Cause(ctx)
		}
	}
	fetched, copied := l.bytesFrom(fromSource), l.bytesFrom(fromCopy)
	p.toStage -= min(p.toStage, l.bytesFrom(fromStage))
	if err := p.reserve(fetched + copied); err != nil {
		return err
	}
	if err := p.store(l); err != nil {
		return fmt.Errorf("write the stage: %w", err)
	}
	for i, s := range l.spans {
		_ = eachPair(l.payloads[i], func(key, value []byte) error { p.census.Add(key, value); return nil })
		if isMessage(s.key) && below(addressKey(p.own.Last)[1:], s.key[1:]) {
			p.toGet -= min(p.toGet, s.bytes)
		}
	}
	p.passed += l.bytes()
	switch {
	case copied > fetched:
		p.account(phaseBuilding, fetched)
	case fetched > 0:
		p.account(phaseCopying, fetched)
	default:
		p.account(phaseListing, 0)
	}
	l.recycle()
	p.window.Release(l.weight())
	return nil
}

// store writes small batches, because the commits of all shards wait for each other.
func (p *pass) store(l *lot) error {
	if len(l.stale) > 0 {
		if err := p.Stage.Write(l.stale, l.pairs(nil)); err != nil {
			return err
		}
	}
	for _, some := range l.split(func(i int) bool { return l.origins[i].isWritten() }) {
		if err := p.Stage.Write(nil, l.pairs(some)); err != nil {
			return err
		}
		p.unsynced.Store(true)
	}
	return nil
}

// reserve asks for room before bytes are written.
func (p *pass) reserve(bytes uint64) error {
	if bytes > p.allowed {
		rest := max(p.toStage, bytes)
		if err := p.Room(rest); err != nil {
			return fmt.Errorf("stage %d more bytes: %w", rest, err)
		}
		p.allowed = max(bytes, min(rest, roomEveryBytes))
	}
	p.allowed -= bytes
	p.toStage -= min(p.toStage, bytes)
	return nil
}

// account updates the progress. Bytes that an earlier pass of the fetch has counted are not counted again.
func (p *pass) account(phase string, fetched uint64) {
	var reused uint64
	p.gauge.change(func(g *Progress) {
		g.FetchedBytes += fetched
		reused = p.passed - min(p.passed, g.FetchedBytes+g.ReusedBytes)
		g.Phase, g.MissingBytes, g.ReusedBytes = phase, g.FetchedBytes+p.toGet, g.ReusedBytes+reused
	})
	p.opts.OnReuse(reused)
}
