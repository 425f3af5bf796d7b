package api

import (
	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/node/internal/protosize"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// textToBodies moves each body_text of a publish to its body. No handler and no other host ever sees a body_text, so
// an older host can store the message.
func textToBodies(publish proto.Message) error {
	for i, m := range publish.(*tierqv1.PublishRequest).GetMessages() {
		switch {
		case m.GetBodyText() == "":
		case len(m.GetBody()) > 0:
			return code.New(code.InvalidArgument, "messages[%d]: body and body_text exclude each other: send one", i)
		default:
			m.Body, m.BodyText = []byte(m.BodyText), ""
		}
	}
	return nil
}

// base64Fix says what to do about a field that is not base64.
func base64Fix(e *protosize.NotBase64) string {
	switch {
	case e.LineEnd:
		return "encode it with `base64 -w0`"
	case e.Field.FullName() == "tierq.v1.OutMessage.body", e.Field.FullName() == "tierq.v1.ScheduleSpec.body":
		return "encode it with `base64 -w0`, or send text as bodyText"
	}
	return "JSON has bytes in base64: encode it with `base64 -w0`"
}

func refuseBase64(e *protosize.NotBase64) *code.Error {
	return code.New(code.Malformed, "%v: %s", e, base64Fix(e))
}
