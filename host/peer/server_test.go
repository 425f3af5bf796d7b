package peer

import (
	"io"
	"net/http"
	"sync/atomic"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
)

// bufferProbe is a body of unknown length, as a stream is. It notes the size of the buffer that it is read into.
type bufferProbe struct{ size atomic.Int64 }

func (b *bufferProbe) Read(into []byte) (int, error) {
	b.size.Store(int64(cap(into)))
	return 0, io.EOF
}

func TestAStreamToAPeerHoldsASmallBuffer(t *testing.T) {
	fleettest.Run(t, func(t *testing.T) {
		a, b := newPair(t)
		b.Handle("/read", http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			_, _ = io.Copy(io.Discard, r.Body)
		}))
		b.Start()
		client, url := a.Client(2)
		var body bufferProbe
		for range 2 { // The first call may begin before the server's settings arrive.
			response, err := client.Post(url+"/read", "", &body)
			require.NoError(t, err)
			require.NoError(t, response.Body.Close())
		}
		require.EqualValues(t, maxFrameBytes, body.size.Load())
	})
}
