package admission

import (
	"context"
	"errors"
	"regexp"

	"google.golang.org/protobuf/encoding/protojson"
	"google.golang.org/protobuf/proto"

	"github.com/tierq/tierq/internal/jsonfault"
	"github.com/tierq/tierq/node/internal/protosize"
	"github.com/tierq/tierq/queue/code"
)

// maxUnknownBytes bounds the unknown fields that a request keeps for a newer host that it may be forwarded to. More
// are dropped: a request is copied for each partition, and a long poll keeps its request without a charge.
const maxUnknownBytes = 1 << 10

func (c *Call) measure(data []byte) (protosize.Size, error) {
	if c.format.json {
		return c.procedure.Shape.JSON(data)
	}
	return c.procedure.Shape.Binary(data)
}

// checkBeginning refuses a message whose first bytes break a limit.
func (c *Call) checkBeginning(data []byte) error {
	if c.procedure.Identify != nil || c.procedure.Raw != nil {
		return nil // The answer, or the count, needs the whole message.
	}
	size, err := c.measure(data)
	if excess, ok := errors.AsType[*protosize.Excess](err); ok {
		return c.procedure.Refuse(excess)
	}
	if size.Long != nil {
		return c.procedure.Refuse(size.Long)
	}
	return nil
}

// decode counts, charges and builds a message. msg does not refer to data afterwards.
func (c *Call) decode(ctx context.Context, h *Hold, data []byte, msg proto.Message) error {
	if len(data) == 0 && c.format.enveloped {
		return nil
	}
	p := c.procedure
	if p.Raw != nil {
		return p.Raw.decode(ctx, h, data, msg)
	}
	size, err := c.measure(data)
	switch excess, tooMany := errors.AsType[*protosize.Excess](err); {
	case tooMany:
		if p.Identify != nil {
			p.Identify(data, c.format.json, msg)
		}
		return p.Refuse(excess)
	case err != nil:
		return c.fail(c.undecodable(data, err))
	}
	refusal := c.refusalOf(size)
	if refusal != nil && p.Identify == nil {
		return refusal
	}
	if err := h.resize(ctx, len(data)+size.Built, len(data), 0); err != nil {
		return err
	}
	h.built = size.Built
	switch o := (proto.UnmarshalOptions{DiscardUnknown: size.Unknown > maxUnknownBytes}); {
	case c.format.json && p.DecodeJSON != nil:
		err = p.DecodeJSON(protojson.UnmarshalOptions{DiscardUnknown: true}, data, msg)
	case c.format.json:
		err = protojson.UnmarshalOptions{DiscardUnknown: true}.Unmarshal(data, msg)
	case p.Decode != nil && size.Unknown == 0:
		err = p.Decode(o, data, msg)
	default:
		err = o.Unmarshal(data, msg)
	}
	switch {
	case err != nil:
		return c.fail(c.whyRefused(data, err))
	case refusal != nil:
		return refusal
	}
	c.nameIgnored(size.Ignored)
	if size.Dropped != nil {
		return p.RefuseDropped(msg, size.Dropped)
	}
	if p.Finish != nil {
		return p.Finish(msg)
	}
	return nil
}

// refusalOf returns the refusal of a message that is safe to decode, or nil.
func (c *Call) refusalOf(size protosize.Size) error {
	switch {
	case size.Long != nil:
		return c.procedure.Refuse(size.Long)
	case size.NearMiss != nil:
		return code.New(code.InvalidArgument, "%v", size.NearMiss)
	}
	return nil
}

// whyRefused explains an error of the decoder.
func (c *Call) whyRefused(data []byte, err error) error {
	if c.format.json {
		if bad := c.procedure.Shape.FindNotBase64(data); bad != nil {
			return c.procedure.RefuseBase64(bad)
		}
	}
	return c.undecodable(data, err)
}

// jsonFault finds the position and the field in an error of protojson. The rest of the error quotes the input.
var jsonFault = regexp.MustCompile(`^[^(]{0,32}(\(line \d+:\d+\)(: invalid value for \w+ field \w+)?)`)

func (c *Call) undecodable(data []byte, err error) error {
	if !c.format.json {
		return malformed("it is not this call's message in protobuf, or a string is not UTF-8")
	}
	if fault := jsonfault.Find(data); fault != "" {
		return malformed("it is not JSON at " + fault)
	}
	why := "it is not this call's message in JSON"
	if m := jsonFault.FindStringSubmatch(err.Error()); m != nil {
		why += " " + m[1]
	}
	return malformed(why)
}
