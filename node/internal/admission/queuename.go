package admission

import (
	"bytes"

	"google.golang.org/protobuf/encoding/protowire"
)

// headBytes of a publish are read before it is charged. Encoders write the queue's name first.
const headBytes = 288

// queueOf returns the queue that the beginning of a publish names, or nil. The name only picks an account of the
// tenant, so it need not be valid.
func queueOf(head []byte, isJSON bool) []byte {
	if !isJSON {
		const queueField = 1
		number, kind, n := protowire.ConsumeTag(head)
		if n < 0 || number != queueField || kind != protowire.BytesType {
			return nil
		}
		name, _ := protowire.ConsumeBytes(head[n:])
		return name
	}
	for _, token := range []string{`{`, `"queue"`, `:`, `"`} {
		var found bool
		if head, found = bytes.CutPrefix(bytes.TrimLeft(head, " \t\r\n"), []byte(token)); !found {
			return nil
		}
	}
	if name, _, found := bytes.Cut(head, []byte(`"`)); found {
		return name
	}
	return nil
}
