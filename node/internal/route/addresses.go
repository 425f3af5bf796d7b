package route

import (
	"errors"
	"strings"

	"connectrpc.com/connect"
	"google.golang.org/protobuf/proto"
	"google.golang.org/protobuf/reflect/protoreflect"

	"github.com/tierq/tierq/node/internal/address"
	"github.com/tierq/tierq/node/internal/apierror"
)

// A host of the first release puts unspecified addresses into its answers. They end at the host that forwards.

// passAnswer prepares another host's answer for a client.
func (r *Router) passAnswer(m proto.Message) {
	if r.Unnamed != nil && r.Unnamed() {
		hideAddresses(m.ProtoReflect())
	}
}

// passRefusal prepares another host's refusal for a client.
func passRefusal(ce *connect.Error) error {
	out := connect.NewError(ce.Code(), errors.New(address.Hide(apierror.PlainText(ce.Message()))))
	for _, d := range ce.Details() {
		if value, err := d.Value(); err == nil && hideAddresses(value.ProtoReflect()) {
			if d, err = connect.NewErrorDetail(value); err != nil {
				continue
			}
		}
		out.AddDetail(d)
	}
	return out
}

// hideAddresses takes unspecified addresses out of the fields of m that hosts fill, and reports whether it found any.
func hideAddresses(m protoreflect.Message) (found bool) {
	m.Range(func(f protoreflect.FieldDescriptor, v protoreflect.Value) bool {
		switch {
		case f.IsMap():
		case f.Message() != nil && f.IsList():
			for i := range v.List().Len() {
				found = hideAddresses(v.List().Get(i).Message()) || found
			}
		case f.Message() != nil:
			found = hideAddresses(v.Message()) || found
		case f.Kind() == protoreflect.StringKind && !f.IsList():
			if shown := shownText(f, v.String()); shown != v.String() {
				m.Set(f, protoreflect.ValueOfString(shown))
				found = true
			}
		}
		return true
	})
	return found
}

func shownText(f protoreflect.FieldDescriptor, text string) string {
	switch name, in := f.Name(), f.Parent().Name(); {
	case name == "api" || strings.HasSuffix(string(name), "_api"):
		return address.Told(text)
	case name == "text" && (in == "ErrorDetail" || in == "SettleResult"), name == "error":
		return address.Hide(text)
	}
	return text
}
