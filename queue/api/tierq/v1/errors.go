package tierqv1

import "github.com/tierq/tierq/queue/code"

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
