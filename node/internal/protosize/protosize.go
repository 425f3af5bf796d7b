// Package protosize estimates the decoded size of a protobuf message, binary or JSON, without decoding it. Two bytes on
// the wire can take hundreds of bytes in memory, so a server measures a request before it decodes the request.
//
// For JSON, the package also reports the field names that the decoder would ignore, and explains invalid base64.
//
// The package does not validate messages. The decoder may still refuse a message that this package accepts.
package protosize

import (
	"errors"
	"fmt"

	"google.golang.org/protobuf/reflect/protoreflect"
)

// Limit bounds one field.
type Limit struct {
	// Count bounds the elements of a list or map. For a singular message it bounds the pieces that the decoder merges.
	Count int
	// Cost is the memory of one element in bytes, beside its encoded size.
	Cost int
	// Bytes bounds the length of a string. Zero means no bound.
	Bytes int
}

// Shape holds the limits of one message type. Safe for concurrent use.
type Shape struct {
	root  field
	guard Guard
}

// maxCounters bounds the lists, maps and messages within one type, and so excludes recursive types.
const maxCounters = 16

// field is a node of the type's tree. A counted field owns counter first, and its descendants those below end.
type field struct {
	Limit
	desc       protoreflect.FieldDescriptor
	message    protoreflect.MessageDescriptor // nil unless the field is a message or map
	kind       protoreflect.Kind
	repeated   bool
	first, end int
	byNumber   []*field
	byName     map[string]*field // nil unless the field is a message or map
}

// Of compiles the limits of a message type. It panics if the type is recursive or has groups.
func Of(m protoreflect.MessageDescriptor, limit func(protoreflect.FieldDescriptor) Limit) *Shape {
	s := new(Shape)
	s.root.addChildren(m, limit)
	return s
}

func (f *field) addChildren(m protoreflect.MessageDescriptor, limit func(protoreflect.FieldDescriptor) Limit) {
	f.message, f.byName = m, map[string]*field{}
	for i := range m.Fields().Len() {
		d := m.Fields().Get(i)
		c := &field{Limit: limit(d), desc: d, kind: d.Kind(), repeated: d.IsList() || d.IsMap(), first: f.end, end: f.end}
		if c.repeated || d.Message() != nil {
			c.end++
		}
		if c.end > maxCounters || c.kind == protoreflect.GroupKind {
			panic(fmt.Sprintf("BUG: %s cannot be counted", d.FullName()))
		}
		if d.Message() != nil {
			c.addChildren(d.Message(), limit)
		}
		for len(f.byNumber) <= int(d.Number()) {
			f.byNumber = append(f.byNumber, nil)
		}
		f.byNumber[d.Number()], f.byName[d.TextName()], f.byName[d.JSONName()], f.end = c, c, c, c.end
	}
}

// Size is the result of measuring a message.
type Size struct {
	// Built is the sum of the elements' costs.
	Built int
	// Unknown counts the bytes of binary fields that the type does not have.
	Unknown int
	// Long is the first string above its limit, if any. A long string is safe to decode, so measuring goes on.
	Long *Excess
	// Ignored lists the unknown fields and enum values of JSON, each once, as in "messages[0].note" or "mode=fast".
	// The names are cut short and percent-encoded.
	Ignored []string
	// NearMiss is the first of those that resembles a known name, if any.
	NearMiss *NearMiss
	// Dropped is the first unknown field or value that the Guard forbids, if any.
	Dropped *Dropped
}

// ErrMalformed means that the input is cut short or is not in the encoding. An excess before that point takes
// precedence, so the beginning of a message can be measured too.
var ErrMalformed = errors.New("malformed message")

// Excess is a field above its limit.
type Excess struct {
	Field protoreflect.FieldDescriptor
	// Path locates the field, as in "messages[3].headers". It holds no text of the input.
	Path  string
	Limit int
	// Unit is "entries" or "bytes".
	Unit string
}

func (e *Excess) Error() string {
	return fmt.Sprintf("%s: too many %s, at most %d are allowed", e.Path, e.Unit, e.Limit)
}

// tally is the state of one measurement.
type tally struct {
	Size
	root   *field
	guard  Guard
	counts [maxCounters]int
}

// add counts n elements. Each element of a list has lists of its own, but the pieces of a singular message share them.
func (t *tally) add(f *field, n int) error {
	if f.first == f.end {
		return nil
	}
	t.Built += n * f.Cost
	if t.counts[f.first] += n; t.counts[f.first] > f.Count {
		return &Excess{Field: f.desc, Path: t.path(t.root, f), Limit: f.Count, Unit: "entries"}
	}
	if f.repeated {
		clear(t.counts[f.first+1 : f.end])
	}
	return nil
}

func (t *tally) text(f *field, bytes uint64) {
	if f.Bytes > 0 && bytes > uint64(f.Bytes) && t.Long == nil {
		t.Long = &Excess{Field: f.desc, Path: t.path(t.root, f), Limit: f.Bytes, Unit: "bytes"}
	}
}

// path returns the way from one field down to another, or "" if there is none.
func (t *tally) path(from, to *field) string {
	for _, c := range from.byNumber {
		if c == nil {
			continue
		}
		if c == to {
			return c.desc.TextName()
		}
		if rest := t.path(c, to); rest != "" && c.repeated {
			return fmt.Sprintf("%s[%d].%s", c.desc.TextName(), t.counts[c.first]-1, rest)
		} else if rest != "" {
			return c.desc.TextName() + "." + rest
		}
	}
	return ""
}
