package protosize

import (
	"encoding/json"
	"strings"
	"testing"

	"github.com/bufbuild/protocompile"
	"github.com/stretchr/testify/require"
	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"
	"google.golang.org/protobuf/types/dynamicpb"
)

const source = `syntax = "proto3";
message Outer {
  repeated Inner list = 1;
  Inner one = 2;
  map<string, Inner> by_name = 3;
  repeated fixed32 fixed = 4;
}
message Inner { repeated uint64 some_numbers = 1; string text = 2; repeated string texts = 3; bytes data = 4; }`

// most is the limit of every list and string in these tests.
const most = 3

func testShape(t testing.TB) (*Shape, protoreflect.MessageDescriptor) {
	sources := protocompile.SourceAccessorFromMap(map[string]string{"t.proto": source})
	compiler := protocompile.Compiler{Resolver: &protocompile.SourceResolver{Accessor: sources}}
	files, err := compiler.Compile(t.Context(), "t.proto")
	require.NoError(t, err)
	m := files[0].Messages().Get(0)
	return Of(m, func(f protoreflect.FieldDescriptor) Limit {
		if f.Kind() == protoreflect.StringKind {
			return Limit{Count: most, Cost: 1, Bytes: most}
		}
		return Limit{Count: most, Cost: 1}
	}), m
}

// examples maps an input to the path of its excess, if it has one.
var examples = map[string]string{
	strings.Repeat("\x0a\x05\x0a\x03\x01\x01\x01", 3): "",
	strings.Repeat("\x0a\x00", 4):                     "list",
	strings.Repeat("\x12\x04\x0a\x02\x01\x01", 2):     "one.some_numbers", // merged pieces
	"\x0a\x00\x0a\x07\x08\x01\x0a\x03\x01\x01\x01":    "list[1].some_numbers",
	"\x0a\x7f" + strings.Repeat("\x1a\x00", 4):        "list[0].texts", // cut short
	strings.Repeat("\x1a\x00", 4):                     "by_name",
	"\x22\x10" + strings.Repeat("\x00", 16):           "fixed",
	"\x12\x06\x12\x04abcd":                            "one.text",

	`{"x":[1,2,3,{"list":[1,2,3,4]}], "one" : {"text":"\u0041\\\""}, "list":null}`: "",
	`{"x":"\\","l\u0069st":[{},{},{},{}]}`:                                         "list",
	`{"one":{"someNumbers":[1,"2",3e0,4]}}`:                                        "one.some_numbers",
	`{"byName":{"a":{"some_numbers":[1,2,3,4`:                                      "by_name[0].value.some_numbers",
	`{"byName":{"a":{},"b":{},"c":{},"d":{}}}`:                                     "by_name",
	`{"byName":{"abcd":{}}}`:                                                       "by_name[0].key",
}

func TestExcessIsFound(t *testing.T) {
	s, _ := testShape(t)
	for input, want := range examples {
		measure := s.Binary
		if input[0] == '{' {
			measure = s.JSON
		}
		size, err := measure([]byte(input))
		if size.Long != nil {
			err = size.Long
		}
		if want == "" {
			require.NoError(t, err, "%q", input)
			continue
		}
		var excess *Excess
		require.ErrorAs(t, err, &excess, "%q", input)
		require.Equal(t, want, excess.Path)
	}
}

// built counts the elements of a decoded value, and finds its longest list or string.
type built struct{ elements, longest int }

func (b *built) add(value any) bool {
	n := 0
	switch v := value.(type) {
	case string:
		b.longest = max(b.longest, len(v))
	case protoreflect.Message:
		v.Range(func(_ protoreflect.FieldDescriptor, v protoreflect.Value) bool { return b.add(v.Interface()) })
	case protoreflect.List:
		for ; n < v.Len(); n++ {
			b.add(v.Get(n).Interface())
		}
	case protoreflect.Map:
		n = v.Len()
		v.Range(func(k protoreflect.MapKey, v protoreflect.Value) bool {
			return b.add(k.Interface()) && b.add(v.Interface())
		})
	}
	b.elements, b.longest = b.elements+n, max(b.longest, n)
	return true
}

func FuzzBinary(f *testing.F) { fuzz(f, (*Shape).Binary, proto.Unmarshal, proto.Marshal) }

func FuzzJSON(f *testing.F) {
	fuzz(f, (*Shape).JSON, protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal, protojson.Marshal)
}

// fuzz compares the count with the real decoder. An input that passes builds no more than was counted, even if the
// decoder fails halfway, and none of its beginnings is refused. A message within the limits passes.
func fuzz(f *testing.F, measure func(*Shape, []byte) (Size, error), unmarshal func([]byte, proto.Message) error,
	marshal func(proto.Message) ([]byte, error)) {
	s, desc := testShape(f)
	for input := range examples {
		f.Add([]byte(input))
	}
	f.Fuzz(func(t *testing.T, data []byte) {
		size, err := measure(s, data)
		if err == ErrMalformed {
			return
		}
		m, b := dynamicpb.NewMessage(desc), built{}
		decoded := unmarshal(data, m) == nil
		b.add(m)
		if err == nil && size.Long == nil {
			require.LessOrEqual(t, b.elements, size.Built)
			require.LessOrEqual(t, b.longest, most)
			size, err = measure(s, data[:len(data)*2/3])
			require.True(t, size.Long == nil && (err == nil || err == ErrMalformed))
		}
		if decoded {
			data, err = marshal(m)
			require.NoError(t, err)
			if size, err = measure(s, data); err != ErrMalformed { // An unknown field may be a group.
				require.Equal(t, b.longest <= most, err == nil && size.Long == nil)
			}
		}
	})
}

// FuzzBase64 holds the explanation of bad base64 to the decoder's verdict.
func FuzzBase64(f *testing.F) {
	s, desc := testShape(f)
	for _, text := range []string{"", "aGk", "aGk=", "aGk==", "hello", "a+b_", "aGVs\nbG8h", "aGk=\n", "ä"} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		data, err := json.Marshal(map[string]any{"one": map[string]string{"data": text}})
		require.NoError(t, err)
		refused := protojson.Unmarshal(data, dynamicpb.NewMessage(desc)) != nil
		require.Equal(t, refused, s.FindNotBase64(data) != nil)
	})
}

func TestWordsAreNoNearMisses(t *testing.T) {
	for _, pair := range [][2]string{
		{"log", "low"}, {"set", "seq"}, {"id", "at"}, {"time", "name"}, {"data", "body"}, {"maxRetries", "maxAttempts"},
		{"retainBytes", "retainMs"}, {"", "id"}, {"q", "queue"},
	} {
		require.False(t, Resembles(pair[0], pair[1]), "%q", pair)
	}
}
