package api

import (
	"context"
	"errors"
	"net/http"
	"strings"
	"sync"
	"time"

	"connectrpc.com/connect"

	"github.com/tierq/tierq/internal/advice"
	"github.com/tierq/tierq/node/internal/apierror"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
	"github.com/tierq/tierq/queue/code"
)

const (
	// recheckEvery is how often a lasting call's token and tenant are looked up again.
	recheckEvery = time.Second
	// lastWordTimeout is how long an ended call may take to send its refusal to a client that does not read.
	lastWordTimeout = 3 * time.Second
)

// lasting holds the calls that stay open for as long as their client likes: streams and long polls.
var lasting = map[string]bool{
	tierqv1connect.StreamServicePublishStreamProcedure: true,
	tierqv1connect.StreamServiceConsumeProcedure:       true,
	tierqv1connect.GroupServiceReceiveProcedure:        true,
	tierqv1connect.SnapshotServiceSaveShardProcedure:   true,
	tierqv1connect.CheckServiceAwaitCheckProcedure:     true,
}

// Tenants is the fleet's list of tenants.
type Tenants interface {
	// Resolve returns the id of a tenant, or refuses an unknown name. The name is whatever a caller sent.
	Resolve(ctx context.Context, name string) (id uint64, err error)
	// Exists reports, without waiting, whether the name still belongs to the tenant that Resolve found.
	Exists(name string, id uint64) bool
}

// Door is the API's authenticator. It identifies the caller and the tenant before the request's body is read. It also
// ends a long-running call with AUTH_FAILED once the call's token is revoked or its tenant is deleted, and with
// TOKEN_EXPIRED once the token expires.
type Door struct {
	// Bearers and Tokens are nil if no tokens are wanted. Every caller is then an operator, and may name a tenant.
	Bearers   Bearers
	Tenants   Tenants
	OnRefusal func(code.Code)
	// Tokens stands in place of Bearers, and also tells the terms of a token.
	Tokens func(token string) (Bearer, bool)
	// Login is nil if no issuer is configured.
	Login Login
	// Trail hears of refused callers; it may be nil. The door then reads a little of a known caller's refused request,
	// for the record's tenant and queue. Owners may be nil too.
	Trail  Trail
	Owners Owners
}

// Guard returns next behind the door.
func (d Door) Guard(next http.Handler) http.Handler {
	named := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if worksWithoutTenant(r.URL.Path) {
			next.ServeHTTP(w, r.WithContext(d.knownOrDefault(r.Context())))
			return
		}
		name := TenantOf(r.Context())
		id, err := d.Tenants.Resolve(r.Context(), name)
		if err != nil {
			d.OnRefusal(apierror.Of(err).Code)
			if code.Is(err, code.NotPermitted) && d.wantsTokens() {
				d.recordRefusal(r.Context(), w, r, code.NotPermitted)
			}
			Refuse(w, r, apierror.Of(err))
			return
		}
		ctx := WithTenantID(r.Context(), name, id)
		if lasting[r.URL.Path] {
			asSent := r.Clone(ctx) // The check runs beside the handler, and connect writes to r's headers.
			var stop func()
			ctx, stop = watchCall(ctx, w, r.ProtoMajor, func() *code.Error {
				return d.recheck(asSent, name, id)
			})
			defer stop()
		}
		next.ServeHTTP(w, r.WithContext(ctx))
	})
	if !d.wantsTokens() {
		return asOperator(NamedTenant(named))
	}
	return d.authorized(named)
}

// worksWithoutTenant reports whether a client needs the call in order to create the tenant that it is set up for.
func worksWithoutTenant(procedure string) bool {
	return procedure == tierqv1connect.StatusServiceFleetStatusProcedure ||
		strings.HasPrefix(procedure, "/"+tierqv1connect.AccessServiceName+"/")
}

// knownOrDefault keeps an unknown name, which only an operator can send, out of budgets, metrics and logs.
func (d Door) knownOrDefault(ctx context.Context) context.Context {
	if d.Tenants.Exists(TenantOf(ctx), 0) {
		return ctx
	}
	return WithTenant(ctx, "")
}

// recheck returns why a call may not go on, or nil.
func (d Door) recheck(r *http.Request, tenant string, id uint64) (refusal *code.Error) {
	if d.wantsTokens() {
		atOnce, cancel := context.WithCancel(context.Background())
		cancel()
		_, refusal = d.identify(atOnce, r, func() *code.Error {
			return code.New(code.AuthFailed, "the token was revoked: an operator makes another one with %s",
				advice.NewToken(tenant, roleFor(r)))
		})
	}
	// A backup reads the state of its start, and a large partition may take longer than any token lives.
	saves := r.URL.Path == tierqv1connect.SnapshotServiceSaveShardProcedure
	if saves && refusal != nil && refusal.Code == code.TokenExpired {
		refusal = nil
	}
	if !d.Tenants.Exists(tenant, id) {
		refusal = TenantDeleted(tenant)
	}
	if refusal != nil {
		d.OnRefusal(refusal.Code)
	}
	return refusal
}

// watchCall repeats check until stop is called. A refusal becomes the cause of the context's end, and interrupts a
// handler that waits for its client.
func watchCall(
	ctx context.Context, w http.ResponseWriter, httpVersion int, check func() *code.Error,
) (_ context.Context, stop func()) {
	ctx, end := context.WithCancelCause(ctx)
	var mu sync.Mutex // w must not be used after the handler has returned
	var timer *time.Timer
	mu.Lock()
	defer mu.Unlock()
	timer = time.AfterFunc(onGrid(recheckEvery), func() {
		mu.Lock()
		defer mu.Unlock()
		if ctx.Err() != nil {
			return
		}
		refusal := check()
		if refusal == nil {
			timer.Reset(onGrid(recheckEvery))
			return
		}
		end(refusal)
		// A deadline can only fail to be set if the connection is gone.
		conn := http.NewResponseController(w)
		_ = conn.SetWriteDeadline(time.Now().Add(lastWordTimeout))
		if httpVersion > 1 { // HTTP/1.1 has no request streams, and a failed read would end later calls too.
			_ = conn.SetReadDeadline(time.Unix(1, 0))
		}
	})
	return ctx, func() {
		mu.Lock()
		defer mu.Unlock()
		timer.Stop()
		end(nil)
	}
}

// orDismissal returns the refusal with which the door has ended the call of ctx, and err if the door has not.
func orDismissal(ctx context.Context, err error) error {
	if ctx.Err() == nil {
		return err
	}
	if refusal, ok := errors.AsType[*code.Error](context.Cause(ctx)); ok {
		return toConnect(refusal)
	}
	return err
}

// endWithCause is an interceptor that tells a client why the door has ended its call.
type endWithCause struct{}

func (endWithCause) WrapUnary(next connect.UnaryFunc) connect.UnaryFunc {
	return func(ctx context.Context, req connect.AnyRequest) (connect.AnyResponse, error) {
		resp, err := next(ctx, req)
		if err == nil && !emptyPoll(resp.Any()) {
			return resp, nil
		}
		if err = orDismissal(ctx, err); err != nil {
			return nil, err
		}
		return resp, nil
	}
}

func emptyPoll(answer any) bool {
	poll, ok := answer.(*tierqv1.ReceiveResponse)
	return ok && len(poll.GetMessages()) == 0
}

func (endWithCause) WrapStreamingClient(next connect.StreamingClientFunc) connect.StreamingClientFunc {
	return next
}

func (endWithCause) WrapStreamingHandler(next connect.StreamingHandlerFunc) connect.StreamingHandlerFunc {
	return func(ctx context.Context, conn connect.StreamingHandlerConn) error {
		return orDismissal(ctx, next(ctx, conn))
	}
}
