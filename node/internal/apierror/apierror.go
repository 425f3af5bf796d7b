// Package apierror converts between Go errors and the API errors of tierq.v1. An error from this host is a *code.Error.
// An error from another host stays a *connect.Error, so that it reaches the client unchanged and is counted only once.
package apierror

import (
	"context"
	"errors"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// Of finds the *code.Error in err, or the one that another host has sent. A deadline that ran out, and any other
// unexpected failure, get codes of their own; the text of an unexpected failure stays in the log.
func Of(err error) *code.Error {
	if e := code.Of(err); e != nil {
		return e
	}
	if d := tierqv1.DetailOf(err); d != nil {
		return d.Err()
	}
	if errors.Is(err, context.DeadlineExceeded) || errors.Is(err, context.Canceled) {
		return code.Maybe(code.QuorumLost, err, "the time ran out before the outcome was known")
	}
	return code.Maybe(code.Internal, err, "an internal fault: see the host's log")
}

// Sentence is what an error says beside its name.
func Sentence(e *code.Error) string {
	if e.Text == "" {
		return e.Code.Info().Text
	}
	return PlainText(e.Text)
}

// Detail is the wire form of an error.
func Detail(e *code.Error) *tierqv1.ErrorDetail {
	return &tierqv1.ErrorDetail{
		Code: uint32(e.Code), Name: e.Code.String(), Effect: effect(e.Effect), Text: Sentence(e),
		HomeHost: e.HomeHost, HomeApi: e.HomeAPI, Epoch: e.Epoch,
		LeaderHost: e.LeaderHost, LeaderApi: e.LeaderAPI, RetryAfterMs: e.RetryAfterMs,
		Class: e.Code.Info().Class.Label(),
	}
}

func effect(e code.Effect) tierqv1.Effect {
	switch e {
	case code.EffectNone:
		return tierqv1.Effect_EFFECT_NONE
	case code.EffectMaybe:
		return tierqv1.Effect_EFFECT_MAYBE
	case code.EffectDone:
		return tierqv1.Effect_EFFECT_DONE
	}
	return tierqv1.Effect_EFFECT_UNSPECIFIED
}

// DetailOf returns the detail that a refusal has or gets.
func DetailOf(err error) *tierqv1.ErrorDetail {
	if d := tierqv1.DetailOf(err); d != nil && code.Of(err) == nil {
		return d
	}
	return Detail(Of(err))
}

// SettleResult is the answer for one receipt that was refused.
func SettleResult(e *code.Error) *tierqv1.SettleResult {
	return &tierqv1.SettleResult{
		Code: uint32(e.Code), Name: e.Code.String(), Text: Sentence(e), Effect: effect(e.Effect),
		Class: e.Code.Info().Class.Label(),
	}
}
