package protosize

import (
	"bytes"
	"encoding/json"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"
)

const (
	// maxDepth bounds the nesting of JSON values. Only the values of unknown fields can come near it.
	maxDepth = 100
	// maxNameBytes is above the length of any field's name.
	maxNameBytes = 128
	// escapeBytes is the most that one byte of a string takes in JSON: \u0041.
	escapeBytes = 6
)

// unknown stands for a field that the type does not have. The decoder skips its value.
var unknown = new(field)

// scanner walks JSON in place. The tokenizer of encoding/json would copy every token.
type scanner struct {
	tally
	rest        []byte
	strangers   map[stranger]*suspect
	checkBase64 bool
}

// JSON measures a message in protobuf's JSON mapping. The error is an *Excess or ErrMalformed.
func (s *Shape) JSON(data []byte) (Size, error) {
	sc := scanner{tally: tally{root: &s.root, guard: s.guard}, rest: data}
	err := sc.value(sc.root, 0)
	return sc.Size, err
}

func (s *scanner) value(f *field, depth int) error {
	switch {
	case depth > maxDepth:
		return ErrMalformed
	case s.take('{'):
		o := object{of: f}
		defer s.judge(&o)
		return s.sequence('}', func() error { return s.member(&o, depth+1) })
	case s.take('['):
		return s.sequence(']', func() error {
			if err := s.add(f, 1); err != nil {
				return err
			}
			return s.value(f, depth+1)
		})
	case len(s.rest) > 0 && s.rest[0] == '"':
		return s.stringValue(f)
	}
	n := 0
	for n < len(s.rest) && strings.IndexByte(`,:"[]{}`, s.rest[n]) < 0 {
		n++
	}
	if s.rest = s.rest[n:]; n == 0 {
		return ErrMalformed
	}
	return nil
}

func (s *scanner) stringValue(f *field) error {
	quoted, err := s.quoted()
	switch {
	case err != nil:
		return err
	case f.kind == protoreflect.EnumKind:
		s.enumValue(f, unquote(quoted, maxNameBytes))
	case f.kind == protoreflect.BytesKind && s.checkBase64:
		return s.base64(f, quoted)
	}
	s.quotedText(f, quoted)
	return nil
}

// sequence calls item for each member of an object or element of an array.
func (s *scanner) sequence(end byte, item func() error) error {
	for first := true; !s.take(end); first = false {
		if !first && !s.take(',') {
			return ErrMalformed
		}
		if err := item(); err != nil {
			return err
		}
	}
	return nil
}

func (s *scanner) member(o *object, depth int) error {
	of := o.of
	key, err := s.quoted()
	if err != nil || !s.take(':') {
		return ErrMalformed
	}
	if of.repeated && of.desc.IsMap() {
		if err := s.add(of, 1); err != nil {
			return err
		}
		s.quotedText(of.byName["key"], key)
		return s.value(of.byName["value"], depth)
	}
	name := unquote(key, maxNameBytes)
	if f := of.byName[string(name)]; f != nil {
		o.present |= 1 << f.desc.Index()
		return s.value(f, depth)
	}
	s.unknownField(o, name)
	return s.value(unknown, depth)
}

func (s *scanner) quotedText(f *field, quoted []byte) {
	if f.Bytes > 0 && len(quoted) > f.Bytes {
		s.text(f, uint64(len(unquote(quoted, f.Bytes))))
	}
}

// take skips white space, and then c if c comes next.
func (s *scanner) take(c byte) bool {
	s.skipSpace()
	if len(s.rest) == 0 || s.rest[0] != c {
		return false
	}
	s.rest = s.rest[1:]
	return true
}

func (s *scanner) skipSpace() {
	for len(s.rest) > 0 && s.rest[0] <= ' ' {
		s.rest = s.rest[1:]
	}
}

// quoted returns the next string with its quotes.
func (s *scanner) quoted() ([]byte, error) {
	s.skipSpace()
	all := s.rest
	if !s.take('"') {
		return nil, ErrMalformed
	}
	for {
		inner, rest, found := bytes.Cut(s.rest, []byte{'"'})
		if !found {
			return nil, ErrMalformed
		}
		s.rest = rest
		if backslashes := len(inner) - len(bytes.TrimRight(inner, `\`)); backslashes%2 == 0 {
			return all[:len(all)-len(rest)], nil
		}
	}
}

// unquote returns the text of a string. A text that is surely longer than limit keeps its escapes.
func unquote(quoted []byte, limit int) []byte {
	inner := quoted[1 : len(quoted)-1]
	if len(inner) > limit*escapeBytes || bytes.IndexByte(inner, '\\') < 0 {
		return inner
	}
	var text string
	_ = json.Unmarshal(quoted, &text) // The decoder refuses a bad escape before it builds anything more.
	return []byte(text)
}
