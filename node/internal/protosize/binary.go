package protosize

import (
	"google.golang.org/protobuf/encoding/protowire"
	"google.golang.org/protobuf/reflect/protoreflect"
)

// Binary measures a message in the wire format. The error is an *Excess or ErrMalformed.
func (s *Shape) Binary(data []byte) (Size, error) {
	t := tally{root: &s.root, guard: s.guard}
	err := t.message(t.root, data)
	return t.Size, err
}

func (t *tally) message(m *field, data []byte) error {
	for len(data) > 0 {
		number, wire, tag := protowire.ConsumeTag(data)
		// Proto3 has no groups, and skipping nested ones would take a megabyte of stack.
		if tag < 0 || wire == protowire.StartGroupType {
			return ErrMalformed
		}
		data = data[tag:]
		var f *field
		if int(number) < len(m.byNumber) {
			f = m.byNumber[number]
		}
		n := protowire.ConsumeFieldValue(number, wire, data)
		var err error
		switch {
		case f == nil:
			t.unknownNumber(m, number, tag+n)
		case wire == protowire.BytesType && (f.repeated || wireOf(f.kind) == wire):
			err = t.delimited(f, data)
		case wireOf(f.kind) == wire:
			err = t.add(f, 1)
		default: // The decoder keeps a field of the wrong wire type as an unknown one.
			t.unknownNumber(m, number, tag+n)
		}
		if err != nil {
			return err
		}
		if n < 0 {
			return ErrMalformed
		}
		data = data[n:]
	}
	return nil
}

// delimited measures as much of a length-delimited value as data holds.
func (t *tally) delimited(f *field, data []byte) error {
	size, n := protowire.ConsumeVarint(data)
	if n < 0 {
		return ErrMalformed
	}
	value := data[n:][:min(size, uint64(len(data)-n))]
	t.text(f, size)
	if err := t.add(f, elements(wireOf(f.kind), value)); err != nil || f.byName == nil {
		return err
	}
	return t.message(f, value)
}

// elements counts the elements in a length-delimited value. Numbers are packed.
func elements(wire protowire.Type, value []byte) (n int) {
	switch wire {
	case protowire.BytesType:
		return 1
	case protowire.Fixed32Type:
		return len(value) / 4
	case protowire.Fixed64Type:
		return len(value) / 8
	}
	for _, b := range value {
		if b < 0x80 {
			n++
		}
	}
	return n
}

func wireOf(k protoreflect.Kind) protowire.Type {
	switch k {
	case protoreflect.MessageKind, protoreflect.StringKind, protoreflect.BytesKind:
		return protowire.BytesType
	case protoreflect.Fixed32Kind, protoreflect.Sfixed32Kind, protoreflect.FloatKind:
		return protowire.Fixed32Type
	case protoreflect.Fixed64Kind, protoreflect.Sfixed64Kind, protoreflect.DoubleKind:
		return protowire.Fixed64Type
	}
	return protowire.VarintType
}
