package node

import (
	"io"
	"net"
	"net/http"
	"runtime"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/faketime"
)

// pipeListener accepts the connections that are sent to it.
type pipeListener chan net.Conn

func (l pipeListener) Accept() (net.Conn, error) {
	if c, ok := <-l; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}
func (l pipeListener) Close() error   { close(l); return nil }
func (l pipeListener) Addr() net.Addr { return &net.TCPAddr{} }

func TestStreamOfAVanishedClientEnds(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		ended := make(chan struct{})
		s := newServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
			<-r.Context().Done()
			close(ended)
		}))
		defer s.Close()
		l := make(pipeListener)
		go func() { _ = s.Serve(l) }()
		client, server := net.Pipe()
		l <- server
		go func() { _, _ = io.Copy(io.Discard, client) }()
		_, err := io.WriteString(client, "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"+
			"\x00\x00\x00\x04\x00\x00\x00\x00\x00"+ // SETTINGS
			"\x00\x00\x03\x01\x04\x00\x00\x00\x01\x83\x86\x84") // HEADERS of an open stream: POST, http, /
		require.NoError(t, err)
		began := time.Now()
		select {
		case <-ended:
		case <-time.After(time.Hour):
		}
		require.Equal(t, 20*time.Second, time.Since(began))
	})
}

func TestProcsRespectsTheEnvironment(t *testing.T) {
	defer runtime.GOMAXPROCS(runtime.GOMAXPROCS(0))
	for _, c := range []struct {
		env        string
		have, want int
	}{{"1", 1, 1}, {"", 2, 4}, {"", 6, 6}, {"many", 2, 4}} {
		t.Setenv("GOMAXPROCS", c.env)
		runtime.GOMAXPROCS(c.have)
		procs()
		require.Equal(t, c.want, runtime.GOMAXPROCS(0), "%+v", c)
	}
}
