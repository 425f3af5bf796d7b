package api

import (
	"context"
	"net/http"
	"testing"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
	"github.com/tierq/tierq/internal/network"
	"github.com/tierq/tierq/node/internal/apierror"
	"github.com/tierq/tierq/queue"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
	"github.com/tierq/tierq/queue/code"
)

func TestDueTimeIsChecked(t *testing.T) {
	check := func(m *tierqv1.OutMessage) (Publish, error) {
		return publish(&tierqv1.PublishRequest{Messages: []*tierqv1.OutMessage{m}})
	}
	_, err := check(&tierqv1.OutMessage{DueUnixMs: 5, DelayMs: 1})
	require.ErrorContains(t, err, "messages[0]: delay_ms and due_unix_ms exclude each other")
	_, err = check(&tierqv1.OutMessage{DueUnixMs: 1_800_000_000_000_000})
	require.ErrorContains(t, err, "count milliseconds")
	p, err := check(&tierqv1.OutMessage{DueUnixMs: 5, DelayMs: 1, DelayIsFallback: true})
	require.NoError(t, err)
	require.EqualValues(t, 5, p.Publish.Messages[0].VisibleAt)
	require.Nil(t, p.Delays)
}

// A misspelt due time must not deliver at once.
func TestNearMissesOfTheDueTime(t *testing.T) { fleettest.Run(t, testNearMissesOfTheDueTime) }

func testNearMissesOfTheDueTime(t *testing.T) {
	s := serve(t, Options{Backend: &fakeBackend{}})
	for _, name := range []string{"due", "dueAt", "due_time", "dueMs", "dueUnix"} {
		status, out := post(t, s, "QueueService/Publish", `{"queue":"q","messages":[{"`+name+`":5}]}`)
		require.Equal(t, http.StatusBadRequest, status, name)
		require.Contains(t, out["message"], "dueUnixMs", name)
	}
}

// A leader of the first release reads only delay_ms, so a forwarded message must carry the time that is left.
func TestForwardedDueTimeCarriesADelay(t *testing.T) {
	fleettest.Run(t, testForwardedDueTimeCarriesADelay)
}

func testForwardedDueTimeCarriesADelay(t *testing.T) {
	delays := make(chan []uint64, 1)
	leader := fleettest.NewServer(t, connect.NewUnaryHandler(tierqv1connect.QueueServicePublishProcedure,
		func(_ context.Context,
			r *connect.Request[tierqv1.PublishRequest]) (*connect.Response[tierqv1.PublishResponse], error) {
			var got []uint64
			for _, m := range r.Msg.Messages {
				got = append(got, m.DelayMs)
			}
			delays <- got
			return connect.NewResponse(&tierqv1.PublishResponse{}), nil
		}))
	leader.EnableHTTP2 = true
	fleettest.Start(leader)
	defer leader.Close()
	front := func(now func() (queue.Stamp, error)) (*http.Client, string) {
		h2 := &http.Transport{DialContext: network.DialHTTP, Protocols: new(http.Protocols)}
		h2.Protocols.SetUnencryptedHTTP2(true)
		t.Cleanup(h2.CloseIdleConnections)
		return &http.Client{Transport: h2}, serve(t, Options{
			Now:     now,
			Forward: func(uint64) (*http.Client, string) { return leader.Client(), leader.URL },
			Backend: &fakeBackend{publish: func(Publish) (PublishReply, error) {
				return PublishReply{}, &ElsewhereError{Host: 2, Cause: code.New(code.StaleLeader, "")}
			}},
		}).URL
	}
	m := &tierqv1.PublishRequest{Queue: "q", Messages: []*tierqv1.OutMessage{
		{DueUnixMs: 5000}, {DueUnixMs: 999}, {DelayMs: 7}, {DueUnixMs: 3000, DelayMs: 1, DelayIsFallback: true},
	}}
	want := []uint64{4000, 0, 7, 2000}

	client, url := front(func() (queue.Stamp, error) { return 1000, nil })
	_, err := tierqv1connect.NewQueueServiceClient(client, url).Publish(t.Context(), connect.NewRequest(m))
	require.NoError(t, err)
	require.Equal(t, want, <-delays)

	stream := tierqv1connect.NewStreamServiceClient(client, url).PublishStream(t.Context())
	require.NoError(t, stream.Send(m))
	require.NoError(t, stream.CloseRequest())
	answer, err := stream.Receive()
	require.NoError(t, err)
	require.NotNil(t, answer.GetPublished())
	require.NoError(t, stream.CloseResponse())
	require.Equal(t, want, <-delays)

	client, url = front(func() (queue.Stamp, error) { return 0, code.New(code.ClockSkew, "") })
	_, err = tierqv1connect.NewQueueServiceClient(client, url).Publish(t.Context(), connect.NewRequest(m))
	require.Equal(t, code.ClockSkew, apierror.Of(err).Code, "a wrong clock could make the delay too short")
	require.Empty(t, delays)
}
