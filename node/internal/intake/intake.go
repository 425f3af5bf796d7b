// Package intake reads the requests of a Connect server within a budget of memory.
//
// Connect reads, inflates and decodes a message before any hook sees it. So a Gate hands Connect an empty message and
// keeps the body, and the handler gets the real message from Call.Receive. Connect still negotiates the protocol and
// encodes the answers. A message passes these steps, and each step is charged before it allocates:
//
//	length known → read → inflated → counted → decoded → served (Hold.Served) → answered (Hold.Release)
//
// The package knows neither tokens nor the meaning of any message.
package intake

import (
	"net/http"
	"sync"
	"sync/atomic"
	"time"

	"github.com/tierq/tierq/node/internal/budget"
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
	// patience is how long a message waits for memory, over all its steps.
	patience = 400 * time.Millisecond
	// smallBytes is the greatest charge of a small request. A settle of 1,000 receipts is below it.
	smallBytes = 512 << 10
	// callBytes and messageBytes are the fixed charges of a unary call and of a message of a stream.
	callBytes    = 4 << 10
	messageBytes = 1 << 10

	// An HTTP/2 client may send streamWindow bytes a stream, and connWindow bytes a connection, that nobody has read.
	streamWindow = 1 << 20
	connWindow   = 8 << 20
	// usualPipeline is how many publishes the Go client sends ahead on a stream.
	usualPipeline = 8
	// connParked bounds the part of connWindow that waiters fill. The rest keeps the admitted requests flowing.
	connParked = connWindow - 2*streamWindow

	maxFrameBytes  = 128 << 10
	maxHeaderBytes = 32 << 10
)

// Bound limits the memory that a server takes before a Gate sees the bytes. s.HTTP2 must be set.
func Bound(s *http.Server) {
	s.MaxHeaderBytes = maxHeaderBytes
	s.HTTP2.MaxReadFrameSize = maxFrameBytes
	s.HTTP2.MaxReceiveBufferPerStream = streamWindow
	s.HTTP2.MaxReceiveBufferPerConnection = connWindow
}

// Options configure a Gate.
type Options struct {
	// Bytes is the budget of requests. Answers have as much again. Defaults to DefaultBytes.
	Bytes int
	// Peer marks the gate of forwarded calls. Their connection carries all tenants and the hosts' reports, so a
	// request with unread bytes never waits there.
	Peer bool
}

// Gate is the budget of one listener. It is a prometheus.Collector. Safe for concurrent use.
type Gate struct {
	peer bool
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

// NewGate returns a gate that holds nothing.
func NewGate(o Options) *Gate {
	if o.Bytes == 0 {
		o.Bytes = DefaultBytes
	}
	return &Gate{
		peer: o.Peer, descs: newDescs(o.Peer), parked: map[string]int{},
		large:     pool{Pool: budget.NewPool(o.Bytes / 2), name: "large"},
		publishes: pool{Pool: budget.NewPool(o.Bytes / 4), name: "publishes"},
		calls:     pool{Pool: budget.NewPool(o.Bytes / 4), name: "calls"},
		answers:   pool{Pool: budget.NewPool(o.Bytes), name: "answers"},
	}
}

// park reports whether a waiter may leave so many bytes of its connection unread. A negative number undoes that.
func (g *Gate) park(conn string, unread int) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if unread > 0 && (g.peer || g.parked[conn]+unread > connParked) {
		return false
	}
	if g.parked[conn] += unread; g.parked[conn] == 0 {
		delete(g.parked, conn)
	}
	return true
}
