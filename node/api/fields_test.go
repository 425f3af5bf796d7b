package api

import (
	"net/http"
	"slices"
	"strconv"
	"strings"
	"testing"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/reflect/protoregistry"
	"google.golang.org/protobuf/types/dynamicpb"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/internal/protosize"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// requestField is a field at any depth of a call's request.
type requestField struct {
	protoreflect.FieldDescriptor
	method  protoreflect.MethodDescriptor
	parents []protoreflect.FieldDescriptor
}

func requestFields() (all []requestField) {
	var walk func(protoreflect.MethodDescriptor, protoreflect.MessageDescriptor, []protoreflect.FieldDescriptor)
	walk = func(call protoreflect.MethodDescriptor, m protoreflect.MessageDescriptor, up []protoreflect.FieldDescriptor) {
		for i := range m.Fields().Len() {
			f := m.Fields().Get(i)
			if all = append(all, requestField{f, call, up}); f.Message() != nil {
				walk(call, f.Message(), append(slices.Clone(up), f))
			}
		}
	}
	protoregistry.GlobalFiles.RangeFilesByPackage("tierq.v1", func(file protoreflect.FileDescriptor) bool {
		for i := range file.Services().Len() {
			methods := file.Services().Get(i).Methods()
			for j := range methods.Len() {
				walk(methods.Get(j), methods.Get(j).Input(), nil)
			}
		}
		return true
	})
	return all
}

// request returns a request in which the field has n elements, or a text of n control characters.
func (f requestField) request(n int) *dynamicpb.Message {
	root := dynamicpb.NewMessage(f.method.Input())
	m := root.ProtoReflect()
	text := protoreflect.ValueOfString(strings.Repeat("\x1b", n))
	for _, p := range f.parents {
		if p.IsMap() { // of strings
			entry := map[protoreflect.Name]protoreflect.Value{"key": short(0), "value": short(0)}
			entry[f.Name()] = text
			m.Mutable(p).Map().Set(entry["key"].MapKey(), entry["value"])
			return root
		}
		if p.IsList() {
			m = m.Mutable(p).List().AppendMutable().Message()
		} else {
			m = m.Mutable(p).Message()
		}
	}
	if f.IsMap() {
		for i := range n {
			m.Mutable(f.FieldDescriptor).Map().Set(short(i).MapKey(), short(i))
		}
		return root
	}
	if !f.IsList() {
		m.Set(f.FieldDescriptor, text)
		return root
	}
	for list := m.Mutable(f.FieldDescriptor).List(); list.Len() < n; {
		list.Append(list.NewElement())
	}
	return root
}

func short(i int) protoreflect.Value { return protoreflect.ValueOfString(strconv.Itoa(i)) }

// send makes the call over gRPC, where every kind of call looks like a stream, and returns its refusal.
func (f requestField) send(t *testing.T, c *http.Client, url string, d dialect, m *dynamicpb.Message) error {
	url += "/" + string(f.method.Parent().FullName()) + "/" + string(f.method.Name())
	stream := connect.NewClient[dynamicpb.Message, tierqv1.PublishStreamResponse](c, url, d).CallBidiStream(t.Context())
	defer stream.CloseResponse()
	_, _ = stream.Send(m), stream.CloseRequest() // Receive tells of a failure.
	answer, err := stream.Receive()
	if err != nil {
		return err
	}
	detail, err := connect.NewErrorDetail(answer.GetRefused())
	require.NoError(t, err)
	refusal := connect.NewError(connect.CodeUnknown, nil)
	refusal.AddDetail(detail)
	return refusal
}

// The server has no backend: none of these requests may reach one.
func TestEveryListAndStringOfEveryCallIsBounded(t *testing.T) {
	fleettest.Run(t, testEveryListAndStringOfEveryCallIsBounded)
}

func testEveryListAndStringOfEveryCallIsBounded(t *testing.T) {
	s, c, checked := serve(t, Options{}), h2Client(t), 0
	for _, f := range requestFields() {
		limit, want := limitOf(f).Bytes, longStringCode(f)
		if f.IsList() || f.IsMap() {
			require.Contains(t, listRules, f.Name(), "%s needs a rule", f.FullName())
			limit, want = ruleOf(f).count, ruleOf(f).code
		} else if f.Kind() != protoreflect.StringKind || f.Name() == "body_text" {
			continue // TestBodyText has the bound of a body.
		} else if isCutBySettle(f) {
			continue // A settle cuts its texts: see TestSettlesOutliveTheirDetails in node.
		}
		checked++
		for _, d := range []dialect{dialects[2], dialects[4]} {
			text := requireRefusal(t, want, f.send(t, c, s.URL, d, f.request(limit+1)))
			require.Contains(t, text, f.TextName()+": ")
			require.Less(t, len(text), 160, text)

			limits := protosize.Of(f.method.Input(), limitOf)
			marshal, measure := proto.Marshal, limits.Binary
			if d.json {
				marshal, measure = protojson.Marshal, limits.JSON
			}
			data, err := marshal(f.request(limit))
			require.NoError(t, err)
			size, err := measure(data)
			require.NoError(t, err, "%s at its limit", f.FullName())
			require.Nil(t, size.Long)
		}
	}
	require.Greater(t, checked, 100)
}
