package swarm

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/faketime"
)

// memState is a State whose meta record is its number of messages in place. A nil value is unreadable.
type memState struct {
	pairs map[string][]byte
	at    Position
	open  *atomic.Int64
}

// stateOf holds the messages first to last, some parked records that depend on last, and short pairs.
func stateOf(first, last uint64, valueBytes int) memState {
	s := memState{map[string][]byte{"\x01": fmt.Append(nil, last+1-first)}, Position{last, last, 1}, nil}
	for a := first; a <= last; a++ {
		s.pairs[message(a)] = binary.BigEndian.AppendUint64(make([]byte, valueBytes-8, valueBytes), a)
		s.pairs[fmt.Sprint("\x07", a*7919%10007)] = []byte("id")
	}
	for a := range uint64(3) {
		s.pairs["\x03"+message(a)[1:]] = fmt.Append(nil, "parked ", a*last)
	}
	return s
}

func (r Range) holds(key string) bool { return string(r.Lower) <= key && key < string(r.Upper) }

func (s memState) Cursor(r Range) (Cursor, error) {
	c := &memCursor{pairs: s.pairs}
	for key := range s.pairs {
		if r.holds(key) {
			c.keys = append(c.keys, key)
		}
	}
	slices.Sort(c.keys)
	return c, nil
}

func (s memState) Position() (Position, error) { return s.at, nil }
func (s memState) Close() error                { s.open.Add(-1); return nil }

func (s memState) Sizes(split uint64) (total, above, upTo uint64, err error) {
	for key, value := range s.pairs {
		if key[0] == kindMessage && key > message(split) {
			above += uint64(len(value))
		} else if key[0] == kindMessage {
			upTo += uint64(len(value))
		}
	}
	return above + upTo, above, upTo, nil
}

// InPlace has buckets of two addresses, so that a small state needs several calls.
func (s memState) InPlace(from uint64, _ Pace) (out []uint64, err error) {
	for a := from; a <= s.at.Last && (out == nil || a%2 > 0); a++ {
		if _, ok := s.pairs[message(a)]; ok {
			out = append(out, a)
		}
	}
	return out, nil
}

type memCursor struct {
	pairs map[string][]byte
	keys  []string
	at    int
}

func (c *memCursor) SeekGE(key []byte) bool {
	c.at, _ = slices.BinarySearch(c.keys, string(key))
	return c.valid()
}

func (c *memCursor) valid() bool            { return c.at < len(c.keys) && c.Err() == nil }
func (c *memCursor) Next() bool             { c.at++; return c.valid() }
func (c *memCursor) Key() []byte            { return []byte(c.keys[c.at]) }
func (c *memCursor) Value() ([]byte, error) { return c.pairs[c.keys[c.at]], nil }
func (c *memCursor) Close() error           { return nil }

func (c *memCursor) Err() error {
	if c.at < len(c.keys) && c.pairs[c.keys[c.at]] == nil {
		return errRot
	}
	return nil
}

type memStage struct {
	mu            sync.Mutex
	pairs, synced map[string][]byte
	syncs         int
	written       atomic.Int64
	full          error
}

func (s *memStage) Cursor(r Range) (Cursor, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return memState{pairs: maps.Clone(s.pairs)}.Cursor(r)
}

func removeRanges(pairs map[string][]byte, ranges []Range) {
	for _, r := range ranges {
		maps.DeleteFunc(pairs, func(key string, _ []byte) bool { return r.holds(key) })
	}
}

func (s *memStage) Write(remove []Range, pairs Each) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	removeRanges(s.pairs, remove)
	return pairs(func(key, value []byte) error {
		s.pairs[string(key)] = slices.Clone(value)
		s.written.Add(int64(len(value)))
		return s.full
	})
}

func (s *memStage) Sync() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.synced = maps.Clone(s.pairs)
	s.syncs++
}

func (s *memStage) durable() map[string][]byte {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.synced
}

type memCensus struct{ balance int }

func (c *memCensus) AddInPlace(uint64) { c.balance++ }

func (c *memCensus) Add(key, value []byte) {
	if isInPlace(key) {
		c.balance++
	} else if string(key) == "\x01" {
		counted, _ := strconv.Atoi(string(value))
		c.balance -= counted
	}
}

func (c *memCensus) Check() error {
	if c.balance != 0 {
		return errors.New("wrong count")
	}
	return nil
}

// memSource is a SourceHost with a real Source. A listing's anchor is the host's id.
type memSource struct {
	*Source
	id           byte
	state        memState
	withheld     atomic.Bool
	open, scrubs atomic.Int64
}

func newMemSource(id byte, state memState, rate int64) *memSource {
	h := &memSource{id: id, state: state}
	h.Source = NewSource(SourceOptions{Host: h, Schema: testSchema, BytesPerSecond: rate})
	return h
}

func (h *memSource) IsSource(uint64) bool          { return !h.withheld.Load() }
func (h *memSource) Scrub(context.Context, uint64) { h.scrubs.Add(1) }

func (h *memSource) Live(uint64) (State, error) {
	h.open.Add(1)
	return memState{h.state.pairs, h.state.at, &h.open}, nil
}

func (h *memSource) Listing(ctx context.Context, shard, minIndex uint64) (State, uint64, []byte, error) {
	if h.state.at.Index < minIndex {
		<-ctx.Done()
		return nil, 0, nil, ctx.Err()
	}
	s, err := h.Live(shard)
	return s, h.state.at.Index, []byte{h.id}, err
}

func (h *memSource) replyTo(ctx context.Context, request []byte) (reply []byte, err error) {
	err = h.Serve(ctx, request, func(part []byte) error { reply = append(reply, part...); return nil })
	return reply, err
}

// link carries a call to a source.
type link func(ctx context.Context, to *memSource, request []byte, receive func([]byte) error) error

func soundLink(ctx context.Context, to *memSource, request []byte, receive func([]byte) error) error {
	return to.Serve(ctx, request, receive)
}

// fetchRig is a member and its sources on synctest's clock. The last source leads.
type fetchRig struct {
	*Fetcher
	t       *testing.T
	order   Order
	stage   *memStage
	sources []*memSource
	link    link
	reports []Progress

	mu     sync.Mutex
	faults []string
}

func inFetchRig(t *testing.T, own memState, sources []memState, test func(*fetchRig)) {
	faketime.Test(t, func(t *testing.T) {
		r := &fetchRig{t: t, stage: &memStage{pairs: map[string][]byte{}}, link: soundLink}
		var hosts []uint64
		for i, s := range sources {
			h := newMemSource(byte(i+1), s, 64<<20)
			r.sources, hosts = append(r.sources, h), append(hosts, uint64(h.id))
			defer func() {
				h.Close()
				assert.Zero(t, h.open.Load(), "open snapshots at host %d", h.id)
			}()
		}
		r.order = Order{Shard: theShard, Own: own, Stage: r.stage, Sources: func() []uint64 { return hosts },
			Room: func(uint64) error { return nil }, Progress: func(p Progress) { r.reports = append(r.reports, p) }}
		r.Fetcher = NewFetcher(FetchOptions{
			Self: 9, Schema: testSchema, NewCensus: func() Census { return new(memCensus) }, BytesPerSecond: 64 << 20,
			Call: func(ctx context.Context, host uint64, request []byte, receive func([]byte) error) error {
				return r.link(ctx, r.sources[host-1], request, receive)
			},
			OnFault: func(_, host uint64, fault Fault, _ error) {
				r.mu.Lock()
				defer r.mu.Unlock()
				r.faults = append(r.faults, fmt.Sprint(host, " ", fault))
			},
			OnReuse: func(uint64) {},
		})
		test(r)
	})
}

func (r *fetchRig) try() (Fetched, error) {
	defer synctest.Wait()
	return r.Fetch(r.t.Context(), r.order)
}

// fetch requires that the durable result is the lister's state, and returns the last progress.
func (r *fetchRig) fetch() (Fetched, Progress) {
	r.t.Helper()
	out, err := r.try()
	require.NoError(r.t, err)
	got, want := map[string][]byte{}, r.sources[out.Anchor[0]-1].state
	if !out.Whole {
		maps.Copy(got, r.order.Own.(memState).pairs)
		removeRanges(got, out.Drop)
	}
	maps.Copy(got, r.stage.durable())
	require.True(r.t, maps.EqualFunc(want.pairs, got, func(a, b []byte) bool { return string(a) == string(b) }),
		"the states differ: %d pairs, want %d", len(got), len(want.pairs))
	require.Equal(r.t, want.at.Index, out.Index)
	last := r.reports[len(r.reports)-1]
	require.Equal(r.t, last.MissingBytes, last.FetchedBytes)
	return out, last
}
