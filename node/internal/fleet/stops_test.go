package fleet

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/faketime"
	"github.com/tierq/tierq/queue/api/tierq/v1/tierqv1connect"
	"github.com/tierq/tierq/queue/code"
)

type answering struct{}

func (answering) RoundTrip(*http.Request) (*http.Response, error) {
	return &http.Response{Body: io.NopCloser(strings.NewReader("answer"))}, nil
}

func TestCloseWaitsUntilForwardedPublishesAreAnswered(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		s, process := NewStops(nil), uint64(1)
		s.process = func(uint64) uint64 { return process }
		publish := func(host uint64) (*http.Response, error) {
			r := httptest.NewRequest(http.MethodPost, tierqv1connect.QueueServicePublishProcedure, nil)
			return forwarder{s, host, answering{}}.RoundTrip(r)
		}
		s.note(2, false)
		require.True(t, s.Stops(2))
		open, err := publish(2)
		require.NoError(t, err, "the host still leads")

		answered := make(chan bool, 1)
		go func() { s.takeClose(t.Context(), 2); answered <- true }()
		<-time.After(time.Second)
		require.Empty(t, answered)
		_, err = publish(2)
		require.Equal(t, code.EffectNone, code.Of(err).Effect)
		_, err = publish(3)
		require.NoError(t, err)
		require.NoError(t, open.Body.Close())
		<-answered

		process++
		require.False(t, s.Stops(2), "the host has started again")
		_, err = publish(2)
		require.NoError(t, err)
	})
}
