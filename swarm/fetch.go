package swarm

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tierq/tierq/internal/ctxtime"
)

const (
	// maxMergeBytes is the default of FetchOptions.MergeBytes.
	maxMergeBytes = 64 << 20
	// syncEvery is how much work a crash can undo. Each sync flushes the whole store.
	syncEvery   = 2 * time.Second
	reportEvery = 250 * time.Millisecond
	// listerWait is how long a fetch asks again while all sources are busy, and maxListings how often it starts over.
	listerWait  = 10 * time.Second
	maxListings = 8
)

// ErrNoSource is wrapped by the error of a fetch for which no host lists.
var ErrNoSource = errors.New("no source is left")

// FetchOptions are per process. All fields but MergeBytes must be set.
type FetchOptions struct {
	// Self is this host's id.
	Self      uint64
	Schema    Schema
	NewCensus func() Census
	// BytesPerSecond bounds what all fetches take and copy together.
	BytesPerSecond int64
	// MergeBytes bounds a difference that is left for one batch, which takes that much memory. Defaults to 64 MiB.
	MergeBytes uint64
	// Call carries a request to another host's Source.Serve, and each part of the reply to receive.
	Call func(ctx context.Context, host uint64, request []byte, receive func(part []byte) error) error
	// OnFault hears of a source that is left out, and OnReuse of bytes that did not have to move.
	OnFault func(shard, host uint64, fault Fault, err error)
	OnReuse func(bytes uint64)
}

// Order asks for a shard's state at MinIndex or later.
type Order struct {
	Shard, MinIndex uint64
	// Own is the member's state, which the caller closes. Heal says that Own may be wrong or unreadable.
	Own  State
	Heal bool
	// Stage may hold any pairs of earlier fetches.
	Stage Stage
	// Sources returns the hosts that may serve now, the leader's host last.
	Sources func() []uint64
	// Room is asked whether some more bytes fit on the disk. Its error ends the fetch.
	Room func(bytes uint64) error
	// Progress is called several times a second, and at the end.
	Progress func(Progress)
}

// Fetched describes the state at Index. If Whole is set, the stage is that state. Otherwise the state is Own without
// Drop, and then with the stage.
type Fetched struct {
	Index  uint64
	Anchor []byte
	Whole  bool
	Drop   []Range
}

// Fetcher gathers states from other hosts (DESIGN.md#fetch). Safe for concurrent use.
//
// A busy source or an older host is not faulty. A fetch fails if no source is left, if all sources are busy for 10 s,
// or after eight listings.
//
// A host has one rate limit for the data that it fetches and copies. Each round trip brings one list, which covers 1
// MiB. That limits the speed on a long link. A fetch buffers 4 MiB of records or one list with a larger message, plus
// the keys that a merge will delete.
type Fetcher struct {
	opts       FetchOptions
	pacer      *pacer
	mergeBytes uint64
}

// NewFetcher returns a Fetcher, which has nothing to close.
func NewFetcher(opts FetchOptions) *Fetcher {
	return &Fetcher{opts, newPacer(opts.BytesPerSecond), cmp.Or(opts.MergeBytes, maxMergeBytes)}
}

// fetch is one call of Fetch.
type fetch struct {
	*Fetcher
	Order
	own      Position // zero if Own is not trusted
	roster   roster
	gauge    gauge
	unsynced atomic.Bool
	notices  sync.WaitGroup
}

// Fetch fills and syncs the stage. After an error the stage keeps what a later Fetch can use. An error wraps
// ErrNoSource, or is that of ctx, Room or the stage.
func (fr *Fetcher) Fetch(ctx context.Context, order Order) (Fetched, error) {
	f := &fetch{Fetcher: fr, Order: order}
	if at, err := order.Own.Position(); err == nil && !order.Heal {
		f.own = at
	}
	defer f.notices.Wait()
	defer f.report()
	defer repeat(ctx, reportEvery, func(context.Context) { f.report() })()
	defer f.Stage.Sync()
	defer repeat(ctx, syncEvery, func(context.Context) {
		if f.unsynced.Swap(false) {
			f.Stage.Sync()
		}
	})()
	for n := 1; ; n++ {
		l, err := f.findLister(ctx)
		if err != nil {
			return Fetched{}, err
		}
		out, err := f.follow(ctx, l)
		if _, lost := errors.AsType[*sourceError](err); !lost {
			return out, err
		}
		if n == maxListings {
			return Fetched{}, fmt.Errorf("%w after %d listings: %v", ErrNoSource, n, err)
		}
	}
}

// listing is a snapshot that a source has pinned for this fetch.
type listing struct {
	opened
	lister *supplier
	id     uint64
}

func (f *fetch) findLister(ctx context.Context) (listing, error) {
	f.gauge.change(func(p *Progress) { p.Phase = phaseListing })
	for began := time.Now(); ctx.Err() == nil; ctxtime.Sleep(ctx, reportEvery) {
		hosts := f.Sources()
		for _, s := range f.roster.usable(hosts) {
			if l, err := f.open(ctx, s); err == nil {
				return l, nil
			}
		}
		if len(hosts) > 0 && len(f.roster.usable(hosts)) == 0 || time.Since(began) >= listerWait {
			return listing{}, fmt.Errorf("%w%s", ErrNoSource, f.roster.reasons())
		}
	}
	return listing{}, context.Cause(ctx)
}

func (f *fetch) open(ctx context.Context, s *supplier) (listing, error) {
	l := listing{lister: s, id: rand.Uint64() | 1<<63}
	q := fetchRequest{op: fetchOpen, listing: l.id, minIndex: f.MinIndex, last: f.own.Last}
	err := f.ask(ctx, s, q, nil, func(body []byte) (err error) {
		l.opened, err = decodeOpened(body)
		return err
	})
	if err != nil {
		f.notify(ctx, s, fetchRequest{op: fetchRelease, listing: l.id})
	}
	return l, err
}

// follow brings the stage to the state of a listing.
func (f *fetch) follow(ctx context.Context, l listing) (Fetched, error) {
	defer f.notify(ctx, l.lister, fetchRequest{op: fetchRelease, listing: l.id})
	defer repeat(ctx, listingLease/6, func(ctx context.Context) {
		f.tell(ctx, l.lister, fetchRequest{op: fetchKeep, listing: l.id}, stallAfter)
	})()
	// A merge writes the new messages twice, so it pays only if they are the smaller half.
	related := l.lineage != 0 && l.lineage == f.own.Lineage && f.own.Index <= l.index
	if related && l.newBytes < min(f.mergeBytes, l.totalBytes/2) {
		if out, err := newPass(f, l, false).run(ctx); !errors.Is(err, errNoMerge) {
			return out, err
		}
	}
	return newPass(f, l, true).run(ctx)
}

// repeat calls work again and again, each time after a pause. stop waits for the last call.
func repeat(ctx context.Context, every time.Duration, work func(context.Context)) (stop func()) {
	ctx, cancel := context.WithCancel(ctx)
	var running sync.WaitGroup
	running.Go(func() {
		for ctxtime.Sleep(ctx, every) == nil {
			work(ctx)
		}
	})
	return func() {
		cancel()
		running.Wait()
	}
}
