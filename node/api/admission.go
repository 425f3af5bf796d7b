package api

import (
	"cmp"
	"context"
	"encoding/json"
	"net/http"
	"strconv"
	"strings"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"

	"github.com/tierq/tierq/node/internal/admission"
	"github.com/tierq/tierq/node/internal/protosize"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// gatedMux registers services behind a gate. Their handlers read requests with readUnary or readStreamed, never
// through Connect.
type gatedMux struct {
	next   Mux
	server *Server
}

func (m gatedMux) Handle(pattern string, h http.Handler) {
	procedures, h := proceduresOf(pattern), m.server.explainStatus(h)
	m.next.Handle(pattern, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		p := procedures[r.URL.Path]
		if p == nil {
			http.NotFound(w, r)
			return
		}
		m.server.gate.Serve(w, r, admission.Caller{Tenant: chargedTenant(r.Context())}, p, h)
	}))
}

func chargedTenant(ctx context.Context) string { return cmp.Or(TenantOf(ctx), "default") }

// proceduresOf describes the procedures of the service at a path such as "/tierq.v1.QueueService/".
func proceduresOf(path string) map[string]*admission.Procedure {
	service, err := protoregistry.GlobalFiles.FindDescriptorByName(protoreflect.FullName(strings.Trim(path, "/")))
	if err != nil {
		panic("BUG: no service at " + path)
	}
	out := map[string]*admission.Procedure{}
	methods := service.(protoreflect.ServiceDescriptor).Methods()
	for i := range methods.Len() {
		m := methods.Get(i)
		p := &admission.Procedure{
			Shape: protosize.Of(m.Input(), limitOf).Guarded(guardOf(m)), Stream: m.IsStreamingClient(),
			Refuse: refuseExcess, RefuseBase64: refuseBase64, RefuseDropped: refuseDropped,
		}
		switch m.Input().Name() {
		case "PublishRequest":
			p.Publish, p.Decode, p.Finish = true, decodeBatch, textToBodies
		case "ConsumeRequest":
			p.Identify, p.DecodeJSON = identifySettle, decodeExtendJSON
		case "ExtendRequest":
			p.DecodeJSON = decodeExtendJSON
		case "NackRequest", "RejectRequest":
			p.DecodeJSON = decodeReasonJSON
		}
		out[path+string(m.Name())] = p
	}
	return out
}

// readUnary reads the request of a unary call into msg, and finds room for an answer with stored messages.
func readUnary(ctx context.Context, msg proto.Message) (*admission.Hold, error) {
	hold, err := admission.CallOf(ctx).Receive(ctx, msg)
	if err != nil {
		return nil, err
	}
	switch msg.(type) {
	case *tierqv1.ReceiveRequest: // A long poll holds nothing while it waits.
		hold.Release()
	case *tierqv1.BrowseRequest, *tierqv1.ListDeadLettersRequest, *tierqv1.ListDelayedRequest,
		*tierqv1.ClaimIdleRequest:
		err = admission.ReservePage(ctx, msg.(interface{ GetQueue() string }).GetQueue())
	}
	if err == nil && ctx.Err() != nil {
		err = &code.Error{Code: code.DeadlineExceeded, Effect: code.EffectNone, Cause: ctx.Err()}
	}
	return hold, err
}

// streamed is one request of a stream. If refusal is set, msg is incomplete and the stream can go on.
type streamed[P any] struct {
	msg     P
	hold    *admission.Hold
	refusal error
}

// readStreamed reads the next request of the stream that ctx belongs to. An error ends the stream: it is io.EOF or a
// *connect.Error. Otherwise the caller must release the hold.
func readStreamed[T any, P request[T]](ctx context.Context, s *Server) (streamed[P], error) {
	call, r := admission.CallOf(ctx), streamed[P]{msg: new(T)}
	r.hold, r.refusal = call.Receive(ctx, r.msg)
	if err := orDismissal(ctx, nil); err != nil { // Requests may have been buffered when the door ended the stream.
		r.hold.Release()
		return r, err
	}
	if call.Ended() {
		return r, s.endStream(r.refusal)
	}
	return r, nil
}

// readOpening reads the request that opens a stream of answers. The request is small, and stays without a charge.
func readOpening[T any, P request[T]](ctx context.Context, s *Server) (P, error) {
	r, err := readStreamed[T, P](ctx, s)
	if err != nil {
		return nil, err
	}
	r.hold.Release()
	return r.msg, s.endStream(r.refusal)
}

// serverStreams is an interceptor that reads the request of a call with a stream of answers.
type serverStreams struct{ s *Server }

func (serverStreams) WrapUnary(next connect.UnaryFunc) connect.UnaryFunc { return next }

func (serverStreams) WrapStreamingClient(next connect.StreamingClientFunc) connect.StreamingClientFunc {
	return next
}

func (i serverStreams) WrapStreamingHandler(next connect.StreamingHandlerFunc) connect.StreamingHandlerFunc {
	return func(ctx context.Context, conn connect.StreamingHandlerConn) error {
		return next(ctx, serverStream{conn, ctx, i.s})
	}
}

type serverStream struct {
	connect.StreamingHandlerConn
	ctx context.Context
	s   *Server
}

// Receive replaces the gate's empty message with the real one.
func (c serverStream) Receive(msg any) error {
	if err := c.StreamingHandlerConn.Receive(msg); err != nil {
		return err
	}
	hold, err := admission.CallOf(c.ctx).Receive(c.ctx, msg.(proto.Message))
	if hold.Release(); err == nil {
		err = c.s.permit(c.ctx, msg.(proto.Message))
	}
	return c.s.endStream(err)
}

// endStream counts and converts a refusal. Any other error stays as it is.
func (s *Server) endStream(err error) error {
	if e, ok := err.(*code.Error); ok {
		s.onRefusal(e.Code)
		return toConnect(e)
	}
	return err
}

// identifySettle copies the id of a settle whose receipts must not be built. An id that cannot be read is 0.
func identifySettle(data []byte, isJSON bool, msg proto.Message) {
	const settleField, idField = 2, 1
	settle := new(tierqv1.ConsumeSettle)
	if isJSON {
		var outline struct{ Settle struct{ ID json.Number } }
		_ = json.Unmarshal(data, &outline)
		settle.Id, _ = strconv.ParseUint(outline.Settle.ID.String(), 10, 64)
	} else {
		inner, _ := protowire.ConsumeBytes(findField(data, settleField))
		settle.Id, _ = protowire.ConsumeVarint(findField(inner, idField))
	}
	msg.(*tierqv1.ConsumeRequest).Request = &tierqv1.ConsumeRequest_Settle{Settle: settle}
}

// findField returns data from the first value of a field on, or nil.
func findField(data []byte, want protowire.Number) []byte {
	for {
		number, wire, n := protowire.ConsumeTag(data)
		if n < 0 || wire == protowire.StartGroupType {
			return nil
		}
		if data = data[n:]; number == want {
			return data
		}
		if n = protowire.ConsumeFieldValue(number, wire, data); n < 0 {
			return nil
		}
		data = data[n:]
	}
}

// request is a pointer to a request's type.
type request[T any] interface {
	*T
	proto.Message
}
