package client_test

import (
	"context"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
	"github.com/tierq/tierq/queue/client"
	"github.com/tierq/tierq/queue/code"
)

// toFullQueue returns a client whose publishes are refused as a full queue refuses them: message by message, and after
// the time that commit returns.
func toFullQueue(t *testing.T, commit func() time.Duration) *client.Client {
	type response = connect.Response[tierqv1.PublishResponse]
	full := connect.NewUnaryHandler("/tierq.v1.QueueService/Publish",
		func(ctx context.Context, _ *connect.Request[tierqv1.PublishRequest]) (*response, error) {
			select {
			case <-time.After(commit()):
			case <-ctx.Done():
				return nil, ctx.Err()
			}
			results := []*tierqv1.PublishResult{{Code: uint32(code.QueueFull)}}
			return connect.NewResponse(&tierqv1.PublishResponse{Results: results}), nil
		})
	return behindProxy(t, fleetWithQueue(t, 1), func(w http.ResponseWriter, r *http.Request) bool {
		switch {
		case strings.HasSuffix(r.URL.Path, "/Publish"):
			full.ServeHTTP(w, r)
		case strings.Contains(r.URL.Path, "StreamService"):
			w.WriteHeader(http.StatusNotImplemented)
		default:
			return true
		}
		return false
	})
}

func TestFullQueueWithSlowCommitsGivesNoUnknownOutcome(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		for commit := 50 * time.Millisecond; commit < 500*time.Millisecond; commit += 50 * time.Millisecond {
			c := toFullQueue(t, func() time.Duration { return commit })
			_, err := c.Publish(within(t, 2*time.Second), "q", client.Message{})
			requireCode(t, err, code.QueueFull, code.EffectNone)
		}
	})
}

func TestRefusalOfAMessageOutlastsATryThatTimesOut(t *testing.T) {
	onFakeClock(t, func(t *testing.T) {
		var refused atomic.Bool
		c := toFullQueue(t, func() time.Duration {
			if refused.Swap(true) {
				return time.Hour
			}
			return 0
		})
		_, err := c.Publish(within(t, 2*time.Second), "q", client.Message{})
		requireCode(t, err, code.QuorumLost, code.EffectMaybe)
		require.ErrorContains(t, err, "the last answer was: QUEUE_FULL")
	})
}
