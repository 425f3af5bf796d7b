package peer

import (
	"net/http"
	"testing"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/fleettest"
)

func TestBulkCallsShareAConnectionOfTheirOwn(t *testing.T) {
	fleettest.Run(t, testBulkCallsShareAConnectionOfTheirOwn)
}

func testBulkCallsShareAConnectionOfTheirOwn(t *testing.T) {
	a, b := newPair(t)
	b.Handle("/from", http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.Header().Set("From", r.RemoteAddr)
	}))
	b.Start()
	from := func(c *http.Client, base string) string {
		resp, err := c.Get(base + "/from")
		require.NoError(t, err)
		require.NoError(t, resp.Body.Close())
		require.Equal(t, http.StatusOK, resp.StatusCode)
		return resp.Header.Get("From")
	}
	bulk := a.NewBulk()
	first := from(bulk.Client(b.id))
	require.Equal(t, first, from(bulk.Client(b.id)))
	require.NotEqual(t, first, from(a.Client(b.id)))
}
