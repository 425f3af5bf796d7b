// Package route takes a call of tierq.v1 to the place where the call is served, and puts the answers together.
//
// A handler checks its request, and then gives a rule its local function, which serves one partition at this host:
//
//	One         the call belongs to one host: the leader's, the home's, or any with a replica
//	All         like One, but a call that names no partition of several goes to the partitions
//	Everywhere  a change of a group goes to every partition, also to those of a growth
//	Gather      a forwarded receive goes to the homes of all partitions
//
// The package knows neither Raft nor the backend. Only the host that took a call forwards it, at most twice.
package route

import (
	"context"
	"math/rand/v2"
	"net/http"
	"sync"
	"sync/atomic"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
)

// Router is one listener's view of the fleet. It is safe for concurrent use once its fields are set.
type Router struct {
	// Self returns this host's id.
	Self func() uint64
	// Peer returns the client and base URL of a host's peer API. Peer is nil where nothing is forwarded.
	Peer func(host uint64) (*http.Client, string)
	// Partitions looks up how many partitions a queue has; 0 if this host does not know the queue.
	Partitions func(ctx context.Context, queue string) int
	// Shards looks up a queue's shards by partition, those of a growth too, and how many are open.
	Shards func(ctx context.Context, queue string) (shards []uint64, open int, err error)
	// PlaceOf reads from the error of a local function where the call belongs.
	PlaceOf func(err error) Place
	// OnForward counts a call that goes to another host.
	OnForward func()
	// Unnamed reports whether a full host has no address for clients; it may be nil.
	Unnamed func() bool
	// Works reports whether a host is alive and not stalled; it may be nil.
	Works func(host uint64) bool
	// MayAsk refuses a request that a host is too old for; it may be nil.
	MayAsk func(host uint64, m proto.Message) error

	turns    sync.Map     // a key of Turn to *atomic.Uint32
	turnKeys atomic.Int64 // how many keys were ever put into turns
	receives openReceives
}

// Place says where a call belongs that this host has not served. The zero Host and Partitions mean nowhere else.
type Place struct {
	Host       uint64
	Partitions int
	// Refusal is the answer if the call goes no further.
	Refusal error
}

// Handler serves a call wherever the call belongs.
type Handler[Req, Resp any] = func(context.Context, *connect.Request[Req]) (*connect.Response[Resp], error)

// Spread serves a call that names none of a queue's n partitions.
type Spread[Req, Resp any] = func(ctx context.Context, m *Req, n int) (*Resp, error)

// One serves a call here, or at the host that the local function names. The answer of a local function that fails is
// ignored.
func One[Req, Resp any](ctx context.Context, r *Router, m *Req,
	local func() (*Resp, error)) (*connect.Response[Resp], error) {
	return All(ctx, r, m, nil, local)
}

// All is One for a call that may name no partition of several; spread serves such a call.
func All[Req, Resp any](ctx context.Context, r *Router, m *Req, spread Spread[Req, Resp],
	local func() (*Resp, error)) (*connect.Response[Resp], error) {
	if spread != nil {
		if n := r.lookUp(ctx, any(m).(proto.Message)); n > 1 {
			return Answer(spread(ctx, m, n))
		}
	}
	out, err := local()
	if err == nil {
		return connect.NewResponse(out), nil
	}
	switch place := r.PlaceOf(err); {
	case place.Partitions > 0 && spread != nil: // The queue is new to this host, or has just grown.
		return Answer(spread(ctx, m, place.Partitions))
	case place.Host != 0 && r.Peer != nil:
		return Answer(Forward[Resp](ctx, r, place.Host, m))
	default:
		return nil, place.Refusal
	}
}

// lookUp returns how many partitions the queue of a request has, or 0 if the request names one of them.
func (r *Router) lookUp(ctx context.Context, m proto.Message) int {
	named, ok := m.(interface{ GetQueue() string })
	if !ok || m.ProtoReflect().Has(partitionField(m)) {
		return 0
	}
	return r.Partitions(ctx, named.GetQueue())
}

// maxTurns bounds the keys whose turn is remembered, because a Router does not hear of a queue's deletion. A forgotten
// key only begins at random again.
const maxTurns = 1024

// Turn returns the next of n turns of key, beginning at random so that hosts do not go in step.
func (r *Router) Turn(key any, n int) uint32 {
	turn, ok := r.turns.Load(key)
	if !ok {
		if r.turnKeys.Add(1)%maxTurns == 0 {
			r.turns.Clear()
		}
		first := new(atomic.Uint32)
		first.Store(rand.Uint32())
		turn, _ = r.turns.LoadOrStore(key, first)
	}
	return turn.(*atomic.Uint32).Add(1) % uint32(n)
}

// Answer wraps the outcome of a call for Connect.
func Answer[Resp any](out *Resp, err error) (*connect.Response[Resp], error) {
	if err != nil {
		return nil, err
	}
	return connect.NewResponse(out), nil
}

// Call calls a handler of this host.
func Call[Req, Resp any](ctx context.Context, h Handler[Req, Resp], m *Req) (*Resp, error) {
	resp, err := h(ctx, connect.NewRequest(m))
	if err != nil {
		return nil, err
	}
	return resp.Msg, nil
}
