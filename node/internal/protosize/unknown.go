package protosize

import (
	"bytes"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"
)

const (
	// maxStrangers bounds the different unknown names of one message that are compared with the known names.
	maxStrangers = 64
	// maxShownBytes bounds an unknown name in Size.Ignored, before escaping.
	maxShownBytes = 64
)

// NearMiss is a name in JSON that the decoder would ignore, and that is very probably meant as a known name.
type NearMiss struct {
	// Path locates the object, or the field of an enum. It holds no text of the input, and is empty at the top.
	Path string
	// Kind is "field" or "value".
	Kind  string
	Given string
	Meant []string
}

func (m *NearMiss) Error() string {
	text := fmt.Sprintf("unknown %s %q: write %s", m.Kind, m.Given, strings.Join(m.Meant, " or "))
	if m.Path == "" {
		return text
	}
	return m.Path + ": " + text
}

// stranger is an unknown name within a field.
type stranger struct {
	in   *field
	name string
}

// suspect is an unknown field with the known fields that it resembles.
type suspect struct {
	name    string
	similar []protoreflect.FieldDescriptor
}

// object is what one JSON object has shown so far.
type object struct {
	of       *field
	present  uint64 // a bit for the index of each known field
	suspects []*suspect
}

// meet notes an unknown name, and returns its record. The result is nil once the message has too many unknown names.
func (s *scanner) meet(in *field, name []byte) (record *suspect, isNew bool) {
	name = name[:min(len(name), maxNameBytes)]
	if record, ok := s.strangers[stranger{in, string(name)}]; ok || len(s.strangers) == maxStrangers {
		return record, false
	}
	if s.strangers == nil {
		s.strangers = map[stranger]*suspect{}
	}
	record = &suspect{name: string(name)}
	s.strangers[stranger{in, record.name}] = record
	shown := url.QueryEscape(record.name[:min(len(name), maxShownBytes)])
	switch path := s.place(in); {
	case in.kind == protoreflect.EnumKind:
		shown = path + "=" + shown
	case path != "":
		shown = path + "." + shown
	}
	s.Ignored = append(s.Ignored, shown)
	return record, true
}

// unknownField notes a member that the type lacks. The member's value comes next.
func (s *scanner) unknownField(o *object, name []byte) {
	if o.of.message == nil { // within an unknown value, or one of the wrong type
		return
	}
	record, isNew := s.meet(o.of, name)
	if isNew {
		record.similar = similarFields(o.of.message.Fields(), record.name)
	}
	s.skipSpace()
	null := bytes.HasPrefix(s.rest, []byte("null"))
	if null {
		return
	}
	suspect := record != nil && record.similar != nil
	if suspect && !slices.Contains(o.suspects, record) {
		o.suspects = append(o.suspects, record)
	}
	// A suspect is left to judge, unless no unknown name may pass.
	if s.forbids(o.of.message, nil) || !suspect && s.forbids(o.of.message, name) {
		s.dropField(o.of, name)
	}
}

// judge finds the near misses of a complete object. A name is no near miss if the object has the right field too.
func (s *scanner) judge(o *object) {
	present := func(f protoreflect.FieldDescriptor) bool { return o.present&(1<<f.Index()) != 0 }
	for _, record := range o.suspects {
		if s.NearMiss != nil || slices.ContainsFunc(record.similar, present) {
			continue
		}
		s.NearMiss = &NearMiss{Path: s.place(o.of), Kind: "field", Given: record.name}
		for _, f := range record.similar {
			s.NearMiss.Meant = append(s.NearMiss.Meant, f.JSONName())
		}
	}
}

// enumValue notes an unknown name of a value. A near miss of the default does no harm, so it is only ignored.
func (s *scanner) enumValue(f *field, name []byte) {
	enum := f.desc.Enum()
	if enum.Values().ByName(protoreflect.Name(name[:min(len(name), maxNameBytes)])) != nil {
		return
	}
	if s.forbids(f.desc.ContainingMessage(), nil) {
		meant := similarValue(enum, string(name[:min(len(name), maxNameBytes)]))
		if meant == nil || meant.Number() != 0 || f.repeated {
			s.dropValue(f, name)
		}
	}
	record, isNew := s.meet(f, name)
	if !isNew || s.NearMiss != nil {
		return
	}
	if meant := similarValue(enum, record.name); meant != nil && meant.Number() != 0 {
		s.NearMiss = &NearMiss{Path: s.place(f), Kind: "value", Given: record.name}
		s.NearMiss.Meant = []string{string(meant.Name())}
	}
}

// place returns the path of the value of f that is being scanned.
func (t *tally) place(f *field) string {
	path := t.path(t.root, f)
	if f.repeated {
		return fmt.Sprintf("%s[%d]", path, max(t.counts[f.first]-1, 0))
	}
	return path
}
