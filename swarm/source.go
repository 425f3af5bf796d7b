package swarm

import (
	"context"
	"errors"
	"slices"
	"sync"
	"sync/atomic"
	"time"
)

const (
	// beatEvery is how often a source shows that a reply is on its way.
	beatEvery = 500 * time.Millisecond
	// readDiscount is how many bytes that are only read count as one byte of a rate.
	readDiscount = 4
)

var errNotNow = errors.New("the replica cannot serve now")

// SourceOptions are per process. All fields must be set.
type SourceOptions struct {
	Host   SourceHost
	Schema Schema
	// BytesPerSecond bounds all replies together.
	BytesPerSecond int64
}

// Source serves a host's replicas to members that fetch (DESIGN.md#fetch). Safe for concurrent use.
type Source struct {
	opts         SourceOptions
	sends, reads *pacer
	tasks        *tasks
	pins         pins
	scrubbing    sync.Map // by shard
}

// NewSource returns a Source that serves until Close.
func NewSource(opts SourceOptions) *Source {
	return &Source{opts: opts, tasks: newTasks(),
		sends: newPacer(opts.BytesPerSecond), reads: newPacer(readDiscount * opts.BytesPerSecond)}
}

// Stopped releases the listings of a replica that has stopped or has taken another state. It does not block.
func (s *Source) Stopped(shard uint64) { s.pins.drop(shard) }

// Close ends all reads and closes every snapshot. It may be called more than once.
func (s *Source) Close() { s.tasks.close() }

// Serve answers a request of a Fetcher. send gets the reply in parts, which are valid during the call only. An empty
// part is a sign of life. Serve returns only errors of send and ctx.
func (s *Source) Serve(ctx context.Context, request []byte, send func(part []byte) error) error {
	beat := func() error { return send(nil) }
	reply, err := s.prepare(ctx, request, beat)
	if err != nil {
		return err
	}
	defer recycle(reply)
	for part := range slices.Chunk(reply, partBytes) {
		if err := s.sends.spend(ctx, uint64(len(part)), beat); err != nil {
			return err
		}
		if err := send(part); err != nil {
			return err
		}
	}
	return nil
}

// prepare makes the reply in another goroutine, so that a member that stops reading holds no snapshot. A read that
// hangs gives no sign of life.
func (s *Source) prepare(ctx context.Context, request []byte, beat func() error) ([]byte, error) {
	q, err := decodeFetchRequest(request)
	if err != nil {
		return s.seal(nil, err), nil
	}
	work, cancel := context.WithCancel(ctx)
	defer cancel()
	var alive atomic.Bool
	worked := func() error { alive.Store(true); return nil }
	done := make(chan []byte, 1)
	if !s.tasks.start(func(context.Context) { done <- s.seal(s.answer(work, &q, worked)) }) {
		return s.seal(nil, errNotNow), nil
	}
	for err == nil {
		select {
		case reply := <-done:
			return reply, nil
		case <-ctx.Done():
			err = ctx.Err()
		case <-time.After(beatEvery):
			if alive.Swap(false) {
				err = beat()
			}
		}
	}
	return nil, err
}

func (s *Source) seal(reply []byte, err error) []byte {
	status := byte(statusFailed)
	switch {
	case err == nil:
		return appendSum(reply, 0)
	case errors.Is(err, errNotNow) || errors.Is(err, context.Canceled):
		status = statusBusy
	case errors.Is(err, errMalformed):
		status = statusUnknown
	case errors.Is(err, errUnsound) || s.opts.Schema.IsDamage(err):
		status = statusDamaged
	}
	return appendSum(append([]byte{fetchVersion, status}, clip(err.Error())...), 0)
}

func (s *Source) answer(ctx context.Context, q *fetchRequest, worked func() error) ([]byte, error) {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(s.tasks.ctx, cancel)()
	reply, pace := []byte{fetchVersion, statusOK}, s.reads.pace(ctx, 1, worked)
	switch {
	case q.op < fetchOpen || q.op > fetchScrub:
		return nil, errMalformed
	case q.op == fetchRelease:
		if p := s.pins.find(q); p != nil {
			p.users.cancel()
		}
		return reply, nil
	case q.op == fetchScrub:
		s.scrub(q.shard)
		return reply, nil
	case !s.opts.Host.IsSource(q.shard):
		s.pins.drop(q.shard)
		return nil, errNotNow
	case q.op == fetchOpen:
		o, err := s.open(ctx, q)
		return o.append(reply), err
	case q.op == fetchRead && q.listing == 0:
		return s.readLive(reply, q, pace)
	}
	p := s.pins.find(q)
	if p == nil || !isClosed(p.ready) || !p.users.enter() {
		return nil, errNotNow
	}
	defer p.users.leave()
	defer context.AfterFunc(p.users.ctx, cancel)()
	p.lease.Reset(listingLease)
	switch q.op {
	case fetchAddresses:
		return listAddresses(reply, p.state, q, pace)
	case fetchList:
		l, err := listSpans(p.state, q.keys, s.opts.Schema, pace)
		return l.append(reply), err
	case fetchRead:
		return readSpans(reply, p.state, q.spans, func([]byte) error { return nil })
	}
	return reply, nil
}

func (s *Source) scrub(shard uint64) {
	if _, runs := s.scrubbing.LoadOrStore(shard, true); !runs {
		s.tasks.start(func(ctx context.Context) {
			defer s.scrubbing.Delete(shard)
			s.opts.Host.Scrub(ctx, shard)
		})
	}
}

// Scrub checks a replica's blocks and pairs now, because a member has got bad bytes of the replica. A replica that
// passes asks for a round.
func (a *Auditor) Scrub(ctx context.Context, shard uint64) {
	own, runs := a.host.Replica(shard)
	if !runs || own.Quarantined {
		return
	}
	s, r := scrubber{a, map[uint64]time.Time{}}, a.records.get(shard)
	r.Compared = time.Time{}
	err := s.scrub(ctx, shard, r)
	if now, runs := a.host.Replica(shard); runs && now.ID == own.ID && ctx.Err() == nil {
		s.finish(shard, true, err)
	}
}
