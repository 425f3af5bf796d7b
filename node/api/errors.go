package api

import (
	"errors"
	"net/http"

	"connectrpc.com/connect"

	"github.com/tierq/tierq/node/internal/admission"
	"github.com/tierq/tierq/node/internal/apierror"
	"github.com/tierq/tierq/node/internal/plainhttp"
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
	e := apierror.Of(err)
	out := connect.NewError(connectCode(e), errors.New(apierror.PlainText(e.Error())))
	if d, derr := connect.NewErrorDetail(Detail(e)); derr == nil {
		out.AddDetail(d)
	}
	return out
}

// Refuse answers a request with a refusal in the request's own protocol, without reading it.
func Refuse(w http.ResponseWriter, r *http.Request, e *code.Error) {
	if plainhttp.Owns(r) {
		plainhttp.Refuse(w, e)
		return
	}
	_ = connect.NewErrorWriter().Write(w, r, toConnect(e)) // A client that is gone needs no answer.
}

// Detail is the wire form of an error.
func Detail(e *code.Error) *tierqv1.ErrorDetail { return apierror.Detail(e) }

// connectCode returns the gRPC status that generic clients understand.
func connectCode(e *code.Error) connect.Code {
	if e.Cause == admission.ErrCompression {
		return connect.CodeUnimplemented
	}
	return connect.Code(e.Status())
}
