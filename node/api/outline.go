package api

import (
	"google.golang.org/protobuf/reflect/protoreflect"
)

// leftOut stands in an outline for the content of messages.
const leftOut = "(left out)"

// contentFields hold the content of messages, or a search in it, as all fields of bytes do.
var contentFields = map[protoreflect.FullName]bool{
	"tierq.v1.ScheduleSpec.body_text": true,
	"tierq.v1.MessageQuery.text":      true,
	"tierq.v1.MessageQuery.filter":    true,
}

// outline returns the fields that a request has set, for JSON. No request has a secret.
func outline(m protoreflect.Message) map[string]any {
	out := map[string]any{}
	for f, v := range m.Range {
		out[f.TextName()] = outlineField(f, v)
	}
	return out
}

func outlineField(f protoreflect.FieldDescriptor, v protoreflect.Value) any {
	switch {
	case f.Kind() == protoreflect.BytesKind || contentFields[f.FullName()]:
		return leftOut
	case f.IsMap():
		entries := map[string]any{}
		for key, value := range v.Map().Range {
			entries[key.String()] = outlineField(f.MapValue(), value)
		}
		return entries
	case f.IsList():
		list := make([]any, v.List().Len())
		for i := range list {
			list[i] = outlineValue(f, v.List().Get(i))
		}
		return list
	}
	return outlineValue(f, v)
}

func outlineValue(f protoreflect.FieldDescriptor, v protoreflect.Value) any {
	switch f.Kind() {
	case protoreflect.MessageKind:
		return outline(v.Message())
	case protoreflect.EnumKind:
		if known := f.Enum().Values().ByNumber(v.Enum()); known != nil {
			return known.Name()
		}
	case protoreflect.Uint64Kind:
		if v.Uint() > 1<<53 { // Many readers of JSON would round the number.
			return v.String()
		}
	}
	return v.Interface()
}

// numbersOf returns the whole numbers, enums and flags at the top of an answer. Secrets are texts, and so stay out.
func numbersOf(m protoreflect.Message) map[string]any {
	out := map[string]any{}
	for f, v := range m.Range {
		switch v.Interface().(type) {
		case bool, uint32, uint64, protoreflect.EnumNumber:
			out[f.TextName()] = outlineValue(f, v)
		}
	}
	return out
}
