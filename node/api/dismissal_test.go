package api

import (
	"context"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/faketime"
	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/node/internal/apierror"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
	"github.com/tierq/tierq/queue/code"
)

func TestOnlyTheDoorGivesGrace(t *testing.T) {
	require.Less(t, recheckEvery+dismissalGrace, 2*time.Second)
	for cause, want := range map[error]time.Duration{nil: 0, code.New(code.TokenExpired, ""): dismissalGrace} {
		faketime.Test(t, func(t *testing.T) {
			call, end := context.WithCancelCause(t.Context())
			serving, stop := withGrace(call)
			defer stop()
			began := time.Now()
			end(cause)
			<-serving.Done()
			require.Equal(t, want, time.Since(began))
		})
	}
}

func TestRecheckDoesNotReadTheHandlersHeaders(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		expires := time.Now().Add(time.Minute)
		door := Door{Tenants: everyTenant{}, OnRefusal: func(code.Code) {}, Tokens: func(token string) (Bearer, bool) {
			var b Bearer
			b.Roles, b.Expires = RoleAdmin, expires
			return b, token == "x"
		}}
		var cause error
		guarded := door.Guard(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			clear(r.Header)
			<-r.Context().Done()
			cause = context.Cause(r.Context())
		}))
		r := httptest.NewRequest(http.MethodPost, tierqv1connect.StreamServiceConsumeProcedure, nil)
		r.Header.Set("Authorization", "Bearer x")
		guarded.ServeHTTP(httptest.NewRecorder(), r)
		require.True(t, code.Is(cause, code.TokenExpired), "the call ended with %v", cause)
	})
}

// expiringShelf lets the token expire during a request, and then hangs until the request's context ends.
type expiringShelf struct {
	*shelf
	expired atomic.Bool
}

func (s *expiringShelf) hang(ctx context.Context) error {
	s.expired.Store(true)
	<-ctx.Done()
	return context.Cause(ctx) // as net/http does for a forwarded request
}

func (s *expiringShelf) Settle(ctx context.Context, _ Settle) ([]SettleResult, error) {
	return nil, s.hang(ctx)
}

func (s *expiringShelf) Publish(ctx context.Context, _ Publish) (PublishReply, error) {
	return PublishReply{}, s.hang(ctx)
}

func expiringStreams(t *testing.T) tierqv1connect.StreamServiceClient {
	backend, mux := &expiringShelf{shelf: newShelf(0)}, http.NewServeMux()
	NewServer(Options{Backend: backend}).Mount(mux)
	door := Door{Tenants: everyTenant{}, OnRefusal: func(code.Code) {}, Tokens: func(string) (b Bearer, _ bool) {
		if b.Roles = RoleAdmin; backend.expired.Load() {
			b.Expires = time.Unix(1, 0)
		}
		return b, true
	}}
	server := fleettest.NewServer(t, door.Guard(mux))
	server.EnableHTTP2 = true
	fleettest.Start(server)
	return tierqv1connect.NewStreamServiceClient(server.Client(), server.URL)
}

func TestSettleInFlightIsAnsweredAtTheExpiry(t *testing.T) {
	fleettest.Run(t, testSettleInFlightIsAnsweredAtTheExpiry)
}

func testSettleInFlightIsAnsweredAtTheExpiry(t *testing.T) {
	stream := expiringStreams(t).Consume(t.Context())
	stream.RequestHeader().Set("Authorization", "Bearer x")
	start, nack := &tierqv1.ConsumeStart{Queue: "q"}, &tierqv1.ConsumeSettle{Kind: "nack", Receipts: []string{"r"}}
	require.NoError(t, stream.Send(&tierqv1.ConsumeRequest{Request: &tierqv1.ConsumeRequest_Start{Start: start}}))
	require.NoError(t, stream.Send(&tierqv1.ConsumeRequest{Request: &tierqv1.ConsumeRequest_Settle{Settle: nack}}))
	var results []*tierqv1.SettleResult
	answer, err := stream.Receive()
	for ; err == nil; answer, err = stream.Receive() {
		results = append(results, answer.GetSettled().GetResults()...)
	}
	require.Equal(t, code.TokenExpired, apierror.Of(err).Code)
	require.Len(t, results, 1)
	require.Equal(t, tierqv1.Effect_EFFECT_MAYBE, results[0].Effect)
}

func TestPublishInFlightIsAnsweredAtTheExpiry(t *testing.T) {
	fleettest.Run(t, testPublishInFlightIsAnsweredAtTheExpiry)
}

func testPublishInFlightIsAnsweredAtTheExpiry(t *testing.T) {
	stream := expiringStreams(t).PublishStream(t.Context())
	stream.RequestHeader().Set("Authorization", "Bearer x")
	require.NoError(t, stream.Send(&tierqv1.PublishRequest{Queue: "q", Messages: []*tierqv1.OutMessage{{}}}))
	answer, err := stream.Receive()
	require.NoError(t, err)
	require.Equal(t, tierqv1.Effect_EFFECT_MAYBE, answer.GetRefused().GetEffect())
	_, err = stream.Receive()
	require.Equal(t, code.TokenExpired, apierror.Of(err).Code)
}
