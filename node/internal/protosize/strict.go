package protosize

import (
	"fmt"
	"strings"

	"google.golang.org/protobuf/reflect/protoreflect"
)

// Guard says whether an unknown name within a message is too important to drop. The name is in lower case and without
// separators. It is empty for a field of the binary format, and for the value of an enum.
type Guard func(in protoreflect.MessageDescriptor, name string) bool

// Guarded makes the shape report, as Size.Dropped, the unknown names for which guard is true. guard may be nil.
func (s *Shape) Guarded(guard Guard) *Shape {
	s.guard = guard
	return s
}

// Dropped is an unknown field or value of an enum that the shape's Guard forbids.
type Dropped struct {
	// Path is as in NearMiss.
	Path string
	// What names the field or value, and Fix what the caller can do.
	What, Fix string
}

func (d *Dropped) Error() string {
	return strings.TrimPrefix(fmt.Sprintf("%s: unknown %s: %s", d.Path, d.What, d.Fix), ": ")
}

func (t *tally) forbids(in protoreflect.MessageDescriptor, name []byte) bool {
	return t.guard != nil && t.Dropped == nil && t.guard(in, fold(string(name[:min(len(name), maxNameBytes)])))
}

// unknownNumber notes a binary field of some bytes that the type lacks.
func (t *tally) unknownNumber(in *field, number protoreflect.FieldNumber, bytes int) {
	if t.Unknown += bytes; t.forbids(in.message, nil) {
		t.Dropped = &Dropped{t.place(in), fmt.Sprint("field number ", number),
			"leave it out, or upgrade the host if the client is newer"}
	}
}

func (t *tally) dropField(in *field, name []byte) {
	var known []string
	for i := range in.message.Fields().Len() {
		known = append(known, in.message.Fields().Get(i).JSONName())
	}
	t.Dropped = &Dropped{t.place(in), fmt.Sprintf("field %.64q", name), "use only " + strings.Join(known, ", ")}
}

func (t *tally) dropValue(f *field, name []byte) {
	var known []string
	for i := range f.desc.Enum().Values().Len() {
		if name := string(f.desc.Enum().Values().Get(i).Name()); !strings.HasSuffix(name, "_UNSPECIFIED") {
			known = append(known, name)
		}
	}
	t.Dropped = &Dropped{t.place(f), fmt.Sprintf("value %.64q", name), "use one of " + strings.Join(known, ", ")}
}
