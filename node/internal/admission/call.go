package admission

import (
	"cmp"
	"context"
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"time"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/internal/lean"
	"github.com/tierq/tierq/node/internal/budget"
	"github.com/tierq/tierq/node/internal/protosize"
	"github.com/tierq/tierq/queue/code"
)

// Procedure describes the requests of one procedure.
type Procedure struct {
	// Shape measures the messages. Raw replaces it, and the hooks below, for a unary call that is not protobuf.
	Shape *protosize.Shape
	Raw   *Raw
	// Stream is set if the client sends any number of messages, and Publish if they carry messages for a queue.
	Stream, Publish bool
	// Refuse words the refusal of a field above its limit.
	Refuse func(*protosize.Excess) *code.Error
	// RefuseBase64 words the refusal of a JSON field that is not base64.
	RefuseBase64 func(*protosize.NotBase64) *code.Error
	// RefuseDropped words the refusal of a decoded message with an unknown name that the Shape's guard forbids.
	RefuseDropped func(proto.Message, *protosize.Dropped) *code.Error
	// Decode, if set, replaces the decoder of the wire format. msg must not refer to data afterwards.
	Decode func(o proto.UnmarshalOptions, data []byte, msg proto.Message) error
	// DecodeJSON does the same for JSON.
	DecodeJSON func(o protojson.UnmarshalOptions, data []byte, msg proto.Message) error
	// Finish, if set, may change or refuse a decoded message.
	Finish func(proto.Message) error
	// Identify, if set, is called in place of the decoder for a message with too many elements. It copies into msg
	// what the answer needs to name the request. A message with a long string is then decoded, and refused too.
	Identify func(data []byte, json bool, msg proto.Message)
}

// Call is one HTTP request behind a Gate.
type Call struct {
	gate       *Gate
	procedure  *Procedure
	tenant     string
	queue      string // the account of the next request: the queue that it names, or else the connection
	conn       string
	buffered   bool // the server reads ahead of the handler, as it does for HTTP/2
	http1      bool
	length     int64 // of the body; -1: unknown
	fixedBytes int
	format     format
	body       body
	writer     writer

	received int // messages that Receive has begun
	prefix   [prefixBytes]byte
	skip     int64 // bytes of a refused message that are still to come
	failed   error // ends the reading
	only     *Hold // of a call that has one message
	head     [headBytes]byte

	answer atomic.Pointer[Answer] // of the latest receive
	over   atomic.Bool            // the handler has returned
}

// Caller names the account that a request is charged to.
type Caller = budget.Key

type callKey struct{}

// CallOf returns the call that ctx belongs to. ctx must come from Gate.Serve.
func CallOf(ctx context.Context) *Call { return ctx.Value(callKey{}).(*Call) }

// Serve passes a request to a Connect handler, whose interceptors or streams must read it with Call.Receive. The queue
// of caller is empty unless the request's path names one.
func (g *Gate) Serve(w http.ResponseWriter, r *http.Request, caller Caller, p *Procedure, next http.Handler) {
	c := &Call{
		gate: g, procedure: p, tenant: caller.Tenant, queue: cmp.Or(caller.Queue, r.RemoteAddr), conn: r.RemoteAddr,
		http1: r.ProtoMajor == 1, buffered: r.ProtoMajor != 1 && !lean.Carries(r), length: r.ContentLength,
		fixedBytes: messageBytes,
	}
	if !p.Stream {
		c.fixedBytes = callBytes + headerBytes(r)
	}
	c.body.call, c.body.from = c, r.Body
	c.writer.call, c.writer.ResponseWriter = c, w
	if c.http1 {
		c.setReadDeadline(time.Time{}) // The body's own deadline replaces the listener's.
	}
	inner := r.WithContext(context.WithValue(r.Context(), callKey{}, c))
	if p.Raw == nil {
		c.format, c.failed = formatOf(inner)
	}
	inner.Body = io.NopCloser(strings.NewReader(c.format.emptyMessage()))
	defer c.end()
	next.ServeHTTP(&c.writer, inner)
}

func (c *Call) end() {
	if c.only != nil {
		c.only.Release()
	}
	c.over.Store(true)
	c.answer.Load().end()
	c.body.watch.close()
	if c.bodyLeft() {
		c.writer.sendEarlyAnswer()
	}
	c.writer.watch.close()
}

// bodyLeft reports whether an HTTP/1 client may still be sending.
func (c *Call) bodyLeft() bool { return c.http1 && c.length != 0 && !c.body.ended }

func (c *Call) setReadDeadline(t time.Time) {
	_ = http.NewResponseController(c.writer.ResponseWriter).SetReadDeadline(t) // It fails on a closed connection.
}

func (c *Call) poolFor(bytes int) *pool {
	switch {
	case bytes > smallBytes:
		return &c.gate.large
	case c.procedure.Publish:
		return &c.gate.publishes
	}
	return &c.gate.calls
}

// unreadInMemory estimates how much the server buffers while the rest of a message is not read.
func (c *Call) unreadInMemory(read, rest int) int {
	switch {
	case !c.buffered:
		return 0
	case c.procedure.Stream && c.procedure.Publish: // The next messages follow.
		return min(usualPipeline*(read+rest), c.gate.window)
	}
	return min(rest, c.gate.window)
}

// answerKey returns the account of the call's answers.
func (c *Call) answerKey() budget.Key {
	if a := c.answer.Load(); a != nil {
		return a.key
	}
	return budget.Key{Tenant: c.tenant, Queue: c.conn}
}

func headerBytes(r *http.Request) int {
	n := len(r.RequestURI)
	for name, values := range r.Header {
		for _, v := range values {
			n += len(name) + len(v) + 32 // as HTTP/2 counts a field
		}
	}
	return n
}
