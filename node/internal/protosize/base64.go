package protosize

import (
	"bytes"
	"encoding/base64"
	"fmt"

	"google.golang.org/protobuf/reflect/protoreflect"
)

// NotBase64 is a field of bytes whose JSON string cannot be decoded. It holds no text of the input.
type NotBase64 struct {
	Field protoreflect.FieldDescriptor
	Path  string
	// Cause says what is wrong, as in "it has a space at byte 5".
	Cause   string
	LineEnd bool
}

func (e *NotBase64) Error() string { return fmt.Sprintf("%s: not base64 (%s)", e.Path, e.Cause) }

// FindNotBase64 returns the first field of bytes that protojson refuses, or nil. It decodes each such field, so it is
// for explaining a failure.
func (s *Shape) FindNotBase64(data []byte) *NotBase64 {
	sc := scanner{tally: tally{root: &s.root}, rest: data, checkBase64: true}
	found, _ := sc.value(sc.root, 0).(*NotBase64)
	return found
}

func (s *scanner) base64(f *field, quoted []byte) error {
	text := unquote(quoted, len(quoted))
	// The decoder takes some escaped line ends, but JSON allows no raw line end in a string.
	rawLineEnd := bytes.ContainsAny(quoted, "\r\n")
	if !rawLineEnd && decodes(text) {
		return nil
	}
	e := &NotBase64{Field: f.desc, Path: s.place(f), Cause: "it has a line end"}
	switch at := bytes.IndexFunc(text, notOfBase64); {
	case at >= 0 && text[at] == ' ':
		e.Cause = fmt.Sprintf("it has a space at byte %d", at+1)
	case at >= 0:
		e.Cause = fmt.Sprintf("byte %d is not of its alphabet", at+1)
	case rawLineEnd || bytes.ContainsAny(text, "\r\n"):
		e.LineEnd = true
	case bytes.ContainsAny(text, "-_") && bytes.ContainsAny(text, "+/"):
		e.Cause = "it mixes the standard alphabet and that for URLs"
	case bytes.Contains(text, []byte("=")):
		e.Cause = "its padding is wrong"
	default:
		e.Cause = fmt.Sprintf("no base64 has a length of %d", len(text))
	}
	return e
}

// decodes chooses the alphabet and the padding as protojson does.
func decodes(text []byte) bool {
	encoding := base64.StdEncoding
	if bytes.ContainsAny(text, "-_") {
		encoding = base64.URLEncoding
	}
	if len(text)%4 != 0 {
		encoding = encoding.WithPadding(base64.NoPadding)
	}
	_, err := encoding.AppendDecode(nil, text)
	return err == nil
}

func notOfBase64(r rune) bool {
	letter := r >= 'A' && r <= 'Z' || r >= 'a' && r <= 'z' || r >= '0' && r <= '9'
	return !letter && !bytes.ContainsRune([]byte("+/-_=\r\n"), r)
}
