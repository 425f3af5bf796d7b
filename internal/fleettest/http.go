package fleettest

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/tierq/tierq/internal/network"
)

// NewServer is httptest.NewUnstartedServer on the test's network. The server is closed when the test ends.
func NewServer(t testing.TB, h http.Handler) *httptest.Server {
	t.Helper()
	l, err := network.Listen("127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	s := &httptest.Server{Listener: l, Config: &http.Server{Handler: h}}
	t.Cleanup(s.Close)
	return s
}

// Start starts a server of NewServer, with TLS if it has EnableHTTP2. The server's Client dials on the test's network.
func Start(s *httptest.Server) *httptest.Server {
	if s.EnableHTTP2 {
		s.StartTLS()
	} else {
		s.Start()
	}
	s.Client().Transport.(*http.Transport).DialContext = network.DialHTTP
	return s
}
