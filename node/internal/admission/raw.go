package admission

import (
	"context"

	"google.golang.org/protobuf/proto"
)

// Raw reads a body that is not protobuf. The body is taken as it is sent, whatever the request's headers say.
type Raw struct {
	// Measure, if set, returns the memory that Decode needs beside a copy of data, or a *code.Error.
	Measure func(data []byte) (built int, err error)
	// Decode fills msg, or returns a *code.Error. msg must not refer to data afterwards.
	Decode func(data []byte, msg proto.Message) error
}

func (r *Raw) decode(ctx context.Context, h *Hold, data []byte, msg proto.Message) (err error) {
	built := 0
	if r.Measure != nil {
		if built, err = r.Measure(data); err != nil {
			return err
		}
	}
	if err := h.resize(ctx, len(data)+built, len(data), 0); err != nil {
		return err
	}
	h.built = built
	return r.Decode(data, msg)
}
