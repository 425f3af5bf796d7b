package client_test

import (
	"context"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
	"github.com/tierq/tierq/queue/client/clienttest"
	"github.com/tierq/tierq/queue/code"
)

// hostWithoutTerms knows neither grants nor expiry.
type hostWithoutTerms struct {
	tierqv1connect.UnimplementedAccessServiceHandler
	tokens atomic.Int64
}

func (h *hostWithoutTerms) CreateToken(_ context.Context,
	r *connect.Request[tierqv1.CreateTokenRequest]) (*connect.Response[tierqv1.CreateTokenResponse], error) {
	if len(r.Msg.Token.Roles) == 0 {
		return nil, clienttest.Refusal(code.New(code.InvalidArgument, "roles: a token needs a role: one of produce"))
	}
	h.tokens.Add(1)
	return connect.NewResponse(&tierqv1.CreateTokenResponse{Id: 7, Token: "full"}), nil
}

func (h *hostWithoutTerms) RevokeToken(_ context.Context,
	r *connect.Request[tierqv1.RevokeTokenRequest]) (*connect.Response[tierqv1.RevokeTokenResponse], error) {
	if r.Msg.Id == 7 {
		h.tokens.Add(-1)
	}
	return connect.NewResponse(&tierqv1.RevokeTokenResponse{}), nil
}

func TestTokenWithIgnoredTermsIsRevoked(t *testing.T) {
	host := &hostWithoutTerms{}
	_, handler := tierqv1connect.NewAccessServiceHandler(host)
	server := httptest.NewServer(handler)
	defer server.Close()
	o := quick(server.URL)
	o.HTTPClient = server.Client()
	c := open(t, o)
	roles, grants := []string{"produce"}, []string{"produce:q"}
	for _, token := range []*tierqv1.Token{
		{Grants: grants}, {Roles: roles, Grants: grants}, {Roles: roles, ExpiresUnixMs: 1},
	} {
		res, err := c.CreateToken(t.Context(), token)
		requireCode(t, err, code.LimitReached, code.EffectNone)
		require.ErrorContains(t, err, "finish the upgrade")
		require.Nil(t, res)
		require.Zero(t, host.tokens.Load())
	}
	_, err := c.CreateToken(t.Context(), &tierqv1.Token{})
	requireCode(t, err, code.InvalidArgument, code.EffectNone)
	_, err = c.CreateToken(t.Context(), &tierqv1.Token{Roles: roles})
	require.NoError(t, err)
}
