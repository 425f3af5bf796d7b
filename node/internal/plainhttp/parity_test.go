package plainhttp

import (
	"cmp"
	"context"
	"net/http"
	"net/http/httptest"
	"testing"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
	"github.com/tierq/tierq/queue/code"
)

// requestOf returns the request of tierq.v1 that a route makes of a query.
func requestOf(t *testing.T, name, query string) (m protoreflect.Message) {
	c := &call{queue: "q", query: parseQuery(query, routes[name].parameters), front: &front{Options: Options{
		Groups: tierqv1connect.UnimplementedGroupServiceHandler{}, OnRefusal: func(code.Code) {},
		Intercept: func(next connect.UnaryFunc) connect.UnaryFunc {
			return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
				m = req.Any().(proto.Message).ProtoReflect()
				return next(ctx, req)
			}
		},
	}}}
	routes[name].serve(t.Context(), c, httptest.NewRecorder())
	require.Nil(t, c.query.refusal, "%s?%s", name, query)
	return m
}

func TestPlainHTTPSetsEveryFieldOfReceivesAndSettles(t *testing.T) {
	renamed := map[protoreflect.Name]string{
		"max_messages": "max=1", "wait_ms": "wait=1s", "lease_ms": "lease=1s", "delay_ms": "delay=1s",
		"receipts": "receipt=r", "end_now": "lease=0", "across_homes": "across_homes=false",
		"give_up_after_ms": "give_up_after=1s",
	}
	for _, name := range []string{"receive", "ack", "nack", "release", "reject", "extend"} {
		bare := requestOf(t, name, "")
		for i := range bare.Descriptor().Fields().Len() {
			switch f := bare.Descriptor().Fields().Get(i); {
			case f.Name() == "queue" || f.Name() == "forward":
				require.True(t, bare.Has(f))
			case f.Name() == "partition" && name != "receive" && name != "release": // A receipt names it.
			case f.Name() == "detail":
				with, body := bare.New(), []byte(`{"receipts":["r"],"detail":"stack"}`)
				require.NoError(t, routes[name].body.Raw.Decode(body, with.Interface()))
				require.Equal(t, "stack", with.Get(f).String())
			default:
				with := requestOf(t, name, cmp.Or(renamed[f.Name()], string(f.Name())+"=1"))
				require.NotEqual(t, bare.Has(f), with.Has(f), f.FullName())
			}
		}
	}
}

// requireEachFieldShows changes one field at a time, and expects another answer.
func requireEachFieldShows[M proto.Message](t *testing.T, base M, answer func(M) any, implied map[string]string) {
	fields := base.ProtoReflect().Descriptor().Fields()
	for i := range fields.Len() {
		f, m := fields.Get(i), proto.CloneOf(base)
		if f.IsList() {
			m.ProtoReflect().Mutable(f).List().AppendMutable()
		} else {
			m.ProtoReflect().Set(f, protoreflect.ValueOf(map[protoreflect.Kind]any{
				protoreflect.BoolKind: true, protoreflect.StringKind: "x", protoreflect.BytesKind: []byte("x"),
				protoreflect.Uint32Kind: uint32(8), protoreflect.Uint64Kind: uint64(8),
				protoreflect.EnumKind: protoreflect.EnumNumber(2),
			}[f.Kind()]))
		}
		if implied[string(f.Name())] == "" {
			require.NotEqual(t, answer(base), answer(m), f.FullName())
		}
	}
}

func TestPlainHTTPTellsEveryFieldOfDeliveriesAndResults(t *testing.T) {
	requireEachFieldShows(t, &tierqv1.Message{}, func(m *tierqv1.Message) any { return messageOf("q", m) }, nil)
	requireEachFieldShows(t, &tierqv1.SettleResult{Code: uint32(code.Skipped)}, func(r *tierqv1.SettleResult) any {
		return answerSettle(nil, &tierqv1.SettleResponse{Results: []*tierqv1.SettleResult{r}}, nil)
	}, map[string]string{"name": "follows the code", "class": "follows the code", "address": "came with the receipt"})
}

func TestExtendThatCrossesAnAckIsAConflict(t *testing.T) {
	require.Equal(t, http.StatusConflict, statusOf(code.New(code.Skipped, "")))
}
