package client

import (
	"context"
	"errors"
	"net/http"
	"sync/atomic"
	"testing"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
	"github.com/tierq/tierq/queue/code"
)

func TestPublishGoesByCallsAtTheQuotaOfStreams(t *testing.T) {
	refusal := connect.NewError(connect.CodeResourceExhausted, errors.New("too many streams"))
	detail, err := connect.NewErrorDetail(&tierqv1.ErrorDetail{
		Code: uint32(code.QuotaExceeded), Effect: tierqv1.Effect_EFFECT_NONE,
	})
	require.NoError(t, err)
	refusal.AddDetail(detail)
	var refused atomic.Int32
	mux := http.NewServeMux()
	mux.HandleFunc(tierqv1connect.StreamServicePublishStreamProcedure, func(w http.ResponseWriter, r *http.Request) {
		_ = connect.NewErrorWriter().Write(w, r, refusal)
	})
	const publish, locate = tierqv1connect.QueueServicePublishProcedure, tierqv1connect.QueueServiceLocateQueueProcedure
	mux.Handle(publish, connect.NewUnaryHandlerSimple(publish,
		func(context.Context, *tierqv1.PublishRequest) (*tierqv1.PublishResponse, error) {
			return &tierqv1.PublishResponse{Results: []*tierqv1.PublishResult{{Address: 7}}}, nil
		}))
	mux.Handle(locate, connect.NewUnaryHandlerSimple(locate,
		func(context.Context, *tierqv1.LocateQueueRequest) (*tierqv1.LocateQueueResponse, error) {
			return &tierqv1.LocateQueueResponse{Id: 1, Partitions: []*tierqv1.Partition{{}}}, nil
		}))
	s := fleettest.NewServer(t, mux)
	s.Config.Protocols = new(http.Protocols)
	s.Config.Protocols.SetUnencryptedHTTP2(true)
	s.Start()
	defer s.Close()

	c, err := New(Options{
		Addrs: []string{s.Listener.Addr().String()}, RefreshEvery: -1,
		OnPublishRefused: func(_ string, e *code.Error) {
			if e.Code == code.QuotaExceeded {
				refused.Add(1)
			}
		},
	})
	require.NoError(t, err)
	defer c.Close(t.Context())
	stored, err := c.PublishAsync(t.Context(), "q", Message{}).Wait(t.Context())
	require.NoError(t, err)
	require.EqualValues(t, 7, stored.Address)
	require.Zero(t, refused.Load(), "the publish does not wait for a stream")
}
