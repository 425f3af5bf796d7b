package api

import (
	"errors"
	"net/http"

	"connectrpc.com/connect"

	"github.com/tierq/tierq/node/internal/intake"
	"github.com/tierq/tierq/node/internal/refusal"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// toConnect turns a refusal or failure into a Connect error with an ErrorDetail.
func toConnect(err error) error {
	if err == nil {
		return nil
	}
	if ce, ok := err.(*connect.Error); ok { // not errors.As: a *code.Error may be caused by one
		return ce
	}
	e := refusal.Of(err)
	out := connect.NewError(connectCode(e), errors.New(refusal.PlainText(e.Error())))
	if d, derr := connect.NewErrorDetail(Detail(e)); derr == nil {
		out.AddDetail(d)
	}
	return out
}

// Refuse answers a request with a refusal in the request's own protocol, without reading it.
func Refuse(w http.ResponseWriter, r *http.Request, e *code.Error) {
	_ = connect.NewErrorWriter().Write(w, r, toConnect(e)) // A client that is gone needs no answer.
}

// Detail is the wire form of an error.
func Detail(e *code.Error) *tierqv1.ErrorDetail { return refusal.Detail(e) }

// connectCode maps a registry code to the gRPC status that generic clients understand. Unknown outcomes are never
// "unavailable": middleware repeats those by itself.
func connectCode(e *code.Error) connect.Code {
	if e.Effect == code.EffectMaybe {
		if e.Code == code.Internal {
			return connect.CodeInternal
		}
		return connect.CodeDeadlineExceeded
	}
	if e.Cause == intake.ErrCompression {
		return connect.CodeUnimplemented
	}
	switch e.Code {
	case code.UnknownQueue, code.UnknownGroup, code.UnknownPartition, code.UnknownMessage, code.UnknownHost:
		return connect.CodeNotFound
	case code.QueueExistsMismatch, code.GroupExistsMismatch:
		return connect.CodeAlreadyExists
	case code.QueueFull, code.Backpressure, code.QuotaExceeded, code.RateLimited, code.StorageHighWatermark,
		code.LimitReached, code.ConsumerLimit, code.MaxWaitingPulls:
		return connect.CodeResourceExhausted
	case code.NotAuthenticated, code.AuthFailed:
		return connect.CodeUnauthenticated
	case code.NotPermitted:
		return connect.CodePermissionDenied
	case code.DeadlineExceeded:
		return connect.CodeDeadlineExceeded
	case code.Internal:
		return connect.CodeInternal
	}
	switch e.Code.Info().Class {
	case code.ClassTransient:
		return connect.CodeUnavailable
	case code.ClassRenegotiate, code.ClassOperator, code.ClassNoop:
		return connect.CodeFailedPrecondition
	}
	return connect.CodeInvalidArgument
}
