// Package admission is admission control for a Connect server: it keeps requests and responses within a memory budget.
//
// Connect reads, decompresses and decodes a message before any interceptor can refuse it. A Gate therefore keeps the
// request's body, and gives Connect an empty message. The handler gets the real message from Call.Receive. Connect
// still negotiates the protocol and encodes the responses. A request goes through these steps, and each step is charged
// to the budget before it allocates memory:
//
//	length known → read → decompressed → counted → decoded → served (Hold.Served) → answered (Hold.Release)
//
// The package knows nothing about tokens, or about the meaning of a message.
package admission

import (
	"cmp"
	"context"
	"errors"
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tierq/tierq/node/internal/budget"
	"github.com/tierq/tierq/queue/code"
)

const (
	// DefaultBytes is the default budget of a Gate.
	DefaultBytes = 256 << 20
	// MaxMessageBytes bounds a message, before and after inflating: the greatest body in base64, and its headers.
	MaxMessageBytes = 24 << 20
	// BodyTimeout is how long a message that has begun may stall.
	BodyTimeout = 10 * time.Second

	// minBytesPerSecond is the least average speed of a message after its first BodyTimeout.
	minBytesPerSecond = 4 << 10
	// patience is how long a message waits for memory while no other waiter gets any. While the line moves, the message
	// waits up to mostPatience over all its steps, because a refused body would be sent and read again.
	patience     = 400 * time.Millisecond
	mostPatience = 1500 * time.Millisecond
	// smallBytes is the greatest charge of a small request. A settle of 1,000 receipts is below it.
	smallBytes = 512 << 10
	// callBytes and messageBytes are the fixed charges of a unary call and of a message of a stream.
	callBytes    = 4 << 10
	messageBytes = 1 << 10

	// defaultWindow is the default of Options.StreamWindow. A connection has the window of connStreams streams.
	defaultWindow = 1 << 20
	connStreams   = 8
	// usualPipeline is how many publishes the Go client sends ahead on a stream.
	usualPipeline = 8

	maxHeaderBytes = 32 << 10
)

// Bound limits the memory that a server takes before a Gate sees the bytes. s.HTTP2 must be set. streamWindow is that
// of the gate's Options.
func Bound(s *http.Server, streamWindow int) {
	streamWindow = cmp.Or(streamWindow, defaultWindow)
	s.MaxHeaderBytes = maxHeaderBytes
	s.HTTP2.MaxReadFrameSize = max(streamWindow/8, 16<<10) // Each connection keeps a buffer of this size.
	s.HTTP2.MaxReceiveBufferPerStream = streamWindow
	s.HTTP2.MaxReceiveBufferPerConnection = connStreams * streamWindow
}

// Options configure a Gate.
type Options struct {
	// Bytes is the budget of requests. Answers have as much again. Defaults to DefaultBytes.
	Bytes int
	// TenantBytes is the part of Bytes that one tenant may take. Defaults to a quarter.
	TenantBytes int
	// StreamWindow is how much an HTTP/2 client may send on a stream that nobody has read. Defaults to 1 MiB.
	StreamWindow int
	// RefusePublish, if not nil, may return a refusal for each publish before its body is read.
	RefusePublish func() *code.Error
	// Oversize, if not nil, limits the rate of very large publishes.
	Oversize *OversizeLimiter
	// Peer marks the gate of forwarded calls. Their connection carries all tenants and the hosts' reports, so a
	// request with unread bytes never waits there.
	Peer bool
}

// Gate is the budget of one listener. It is a prometheus.Collector. Safe for concurrent use.
type Gate struct {
	peer          bool
	window        int
	refusePublish func() *code.Error
	oversize      *OversizeLimiter
	remote        remoteReceives
	// Large requests cannot hold up small ones, and publishes cannot hold up the settles that make room in a queue.
	large, publishes, calls, answers pool
	descs                            descs
	slowBodies, unreadAnswers        atomic.Uint64

	mu     sync.Mutex
	parked map[string]int // unread bytes of waiters, by the remote address of their connection
}

type pool struct {
	*budget.Pool
	name    string
	refused atomic.Uint64
}

// refusal words a refusal for lack of room, and counts it unless the caller has left.
func (p *pool) refusal(ctx context.Context) *code.Error {
	if ctx.Err() != context.Canceled {
		p.refused.Add(1)
	}
	e := code.New(code.Backpressure, "the tenant has too many bytes in flight at this host (pool %q): "+
		"repeat after a pause, do less at once, or give the host more memory or a larger request_budget_bytes", p.name)
	e.RetryAfterMs, e.Cause = retryAfterMs, errNoRoom
	return e
}

var errNoRoom = errors.New("the budget of requests has no room")

// IsNoRoom reports whether err is a refusal by one of this host's pools.
func IsNoRoom(err error) bool { return errors.Is(err, errNoRoom) }

// NewGate returns a gate that holds nothing.
func NewGate(o Options) *Gate {
	size := cmp.Or(o.Bytes, DefaultBytes)
	share := cmp.Or(o.TenantBytes, size/4)
	return &Gate{
		peer: o.Peer, window: cmp.Or(o.StreamWindow, defaultWindow), refusePublish: o.RefusePublish,
		descs: newDescs(o.Peer), parked: map[string]int{}, oversize: o.Oversize,
		remote:    remoteReceives{queues: map[budget.Key]*remoteQueue{}},
		large:     pool{Pool: budget.NewPool(size/2, share/2), name: "large"},
		publishes: pool{Pool: budget.NewPool(size/4, share/4), name: "publishes"},
		calls:     pool{Pool: budget.NewPool(size/4, share/4), name: "calls"},
		answers:   pool{Pool: budget.NewPool(size, share), name: "answers"},
	}
}

// park reports whether a waiter may leave so many bytes of its connection unread. A negative number undoes that.
func (g *Gate) park(conn string, unread int) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	// The rest of the connection's window keeps the admitted requests flowing.
	if unread > 0 && (g.peer || g.parked[conn]+unread > (connStreams-2)*g.window) {
		return false
	}
	if g.parked[conn] += unread; g.parked[conn] == 0 {
		delete(g.parked, conn)
	}
	return true
}
