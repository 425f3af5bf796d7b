package route

import (
	"context"
	"math"
	"net/http"
	"net/http/httptest"
	"sync/atomic"
	"testing"

	"connectrpc.com/connect"
	"github.com/stretchr/testify/require"
	"golang.org/x/sync/errgroup"

	tierqv1 "github.com/tierq/tierq/queue/api/tierq/v1"
)

// A reset can fail the home's write of an answer that has arrived. The home would then hand the messages out again.
func TestAnsweredPollIsNotReset(t *testing.T) {
	var givenBack, reset atomic.Int64
	answer := &tierqv1.ReceiveResponse{Messages: []*tierqv1.Message{{Body: make([]byte, 16<<10)}}}
	_, polls := PollHandler(func(context.Context, *tierqv1.ReceiveRequest) Homes {
		return Homes{
			Local: func(context.Context, *tierqv1.ReceiveRequest) (*tierqv1.ReceiveResponse, error) {
				return answer, nil
			},
			GiveBack: func([]*tierqv1.Message) { givenBack.Add(1) },
		}
	}, connect.WithCompressMinBytes(math.MaxInt))
	home := httptest.NewUnstartedServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if polls.ServeHTTP(w, r); r.Context().Err() != nil {
			reset.Add(1)
		}
	}))
	home.EnableHTTP2 = true
	home.StartTLS()
	defer home.Close()
	r := &Router{Peer: func(uint64) (*http.Client, string) { return home.Client(), home.URL }, OnForward: func() {}}
	var consumers errgroup.Group
	consumers.SetLimit(8)
	for range 2000 {
		consumers.Go(func() error {
			_, err := r.poll(t.Context(), 2, &tierqv1.ReceiveRequest{WaitMs: new(uint32(20_000))})
			return err
		})
	}
	require.NoError(t, consumers.Wait())
	require.Equal(t, []int64{0, 0}, []int64{reset.Load(), givenBack.Load()})
}
