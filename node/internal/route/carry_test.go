package route

import (
	"context"
	"errors"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/faketime"
	"github.com/tierq/tierq/node/internal/apierror"
	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/code"
)

// refusingHost refuses every call, and counts them.
type refusingHost struct {
	with  *code.Error
	calls int
}

func (h *refusingHost) RoundTrip(r *http.Request) (*http.Response, error) {
	h.calls++
	refused := connect.NewError(connect.CodeUnavailable, errors.New("refused"))
	detail, err := connect.NewErrorDetail(apierror.Detail(h.with))
	if err != nil {
		return nil, err
	}
	refused.AddDetail(detail)
	w := httptest.NewRecorder()
	err = connect.NewErrorWriter().Write(w, r, refused)
	return w.Result(), err
}

// carry publishes at a host that names another one with the code here, until it leads itself after some time.
func carry(ctx context.Context, here code.Code, other http.RoundTripper, leadsAfter time.Duration) error {
	r := &Router{
		Self: func() uint64 { return 1 }, OnForward: func() {},
		Peer:    func(uint64) (*http.Client, string) { return &http.Client{Transport: other}, "http://other" },
		PlaceOf: func(err error) Place { return Place{Host: 2, Refusal: err} },
	}
	leads := time.Now().Add(leadsAfter)
	_, err := Carry(ctx, r, &tierqv1.PublishRequest{}, nil, func() (*tierqv1.PublishResponse, error) {
		if time.Now().Before(leads) {
			return nil, code.New(here, "")
		}
		return &tierqv1.PublishResponse{}, nil
	})
	return err
}

func TestCarryRepeatsOnlyAfterTheLeaderHasMoved(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		for _, c := range []struct {
			here    code.Code
			there   *code.Error
			carried bool
		}{
			{code.StaleLeader, code.New(code.StaleLeader, ""), true},
			{code.StaleLeader, code.New(code.NoLeader, ""), true},
			{code.NotReplica, code.New(code.ShuttingDown, ""), true},
			{code.NotReplica, code.New(code.Unavailable, ""), true},
			{code.NotReplica, code.New(code.NoLeader, ""), false},
			{code.StaleLeader, code.New(code.QueueFull, ""), false},
			{code.StaleLeader, code.Maybe(code.QuorumLost, nil, ""), false},
			{code.StaleLeader, code.Maybe(code.ShuttingDown, nil, ""), false},
		} {
			other := &refusingHost{with: c.there}
			if err := carry(t.Context(), c.here, other, time.Second); c.carried {
				require.NoError(t, err, "%+v", c)
			} else {
				require.Equal(t, c.there.Code, apierror.Of(err).Code)
				require.Equal(t, 1, other.calls, "%+v", c)
			}
		}
	})
}

// closedHost stands for the client of a host that has announced its close.
type closedHost struct{}

func (closedHost) RoundTrip(*http.Request) (*http.Response, error) {
	return nil, code.New(code.ShuttingDown, "")
}

func TestCallThatWasNotSentIsCarried(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		require.NoError(t, carry(t.Context(), code.NotReplica, closedHost{}, time.Second))
	})
}

func TestCarryEndsInTime(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		for has, takes := range map[time.Duration]time.Duration{time.Hour: carryFor, 2 * time.Second: time.Second} {
			ctx, cancel := context.WithTimeout(t.Context(), has)
			began := time.Now()
			err := carry(ctx, code.StaleLeader, &refusingHost{with: code.New(code.ShuttingDown, "")}, time.Hour)
			cancel()
			require.Equal(t, code.ShuttingDown, apierror.Of(err).Code)
			require.InDelta(t, takes, time.Since(began), float64(longestCarryPause))
		}
	})
}
