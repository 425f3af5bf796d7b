package reflection

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/stretchr/testify/require"
)

func TestStreamsAreBounded(t *testing.T) {
	var h http.Handler
	status := func(bytes int) int {
		w := httptest.NewRecorder()
		h.ServeHTTP(w, httptest.NewRequest(http.MethodPost, V1, strings.NewReader(strings.Repeat("x", bytes))))
		return w.Code
	}
	h = bounded(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		require.Equal(t, http.StatusTooManyRequests, status(0), "the only place is taken")
		if _, err := io.ReadAll(r.Body); err != nil {
			w.WriteHeader(http.StatusRequestEntityTooLarge)
		}
	}), make(chan struct{}, 1))
	require.Equal(t, http.StatusOK, status(maxStreamBytes))
	require.Equal(t, http.StatusRequestEntityTooLarge, status(maxStreamBytes+1))
}
