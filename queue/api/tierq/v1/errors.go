package tierqv1

import (
	"errors"

	"connectrpc.com/connect"

	"github.com/tierq/tierq/queue/code"
)

// DetailOf returns the detail of a call's error, or nil if no host has sent one.
func DetailOf(err error) *ErrorDetail {
	if ce, ok := errors.AsType[*connect.Error](err); ok {
		for _, d := range ce.Details() {
			value, _ := d.Value() // Details of unknown types are passed over.
			if detail, ok := value.(*ErrorDetail); ok {
				return detail
			}
		}
	}
	return nil
}

// Err returns the refusal as an error.
func (x *ErrorDetail) Err() *code.Error {
	e := &code.Error{
		Code: code.Code(x.GetCode()), Effect: code.EffectNone, Text: x.GetText(), RetryAfterMs: x.GetRetryAfterMs(),
		HomeHost: x.GetHomeHost(), HomeAPI: x.GetHomeApi(), Epoch: x.GetEpoch(),
		LeaderHost: x.GetLeaderHost(), LeaderAPI: x.GetLeaderApi(),
	}
	switch effect := x.GetEffect(); {
	case effect == Effect_EFFECT_DONE:
		e.Effect = code.EffectDone
	case effect == Effect_EFFECT_MAYBE, effect != Effect_EFFECT_NONE && e.Code == code.QuorumLost:
		e.Effect = code.EffectMaybe
	}
	return e
}
