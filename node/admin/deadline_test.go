package admin

import (
	"bufio"
	"context"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/faketime"
)

// oneConn is a listener with one connection.
type oneConn struct{ conns chan net.Conn }

func (l oneConn) Accept() (net.Conn, error) {
	if c, ok := <-l.conns; ok {
		return c, nil
	}
	return nil, net.ErrClosed
}
func (oneConn) Close() error   { return nil }
func (oneConn) Addr() net.Addr { return &net.TCPAddr{} }

const largeAnswerBytes = 4 * pieceBytes

// askForMuch sends a request with a large answer. closed is closed when the server has let the connection go.
func askForMuch(t *testing.T) (client net.Conn, closed chan struct{}) {
	client, server := net.Pipe()
	t.Cleanup(func() { _ = client.Close() })
	l, closed := oneConn{make(chan net.Conn, 1)}, make(chan struct{})
	l.conns <- server
	close(l.conns)
	s := &http.Server{
		Handler: Handler(Options{
			AllStats: func(context.Context) (any, error) { return strings.Repeat("x", largeAnswerBytes), nil },
		}),
		ConnState: func(_ net.Conn, state http.ConnState) {
			if state == http.StateClosed {
				close(closed)
			}
		},
	}
	require.ErrorIs(t, s.Serve(l), net.ErrClosed)
	_, err := io.WriteString(client, "GET /stats?queue=* HTTP/1.1\r\nHost: localhost\r\n\r\n")
	require.NoError(t, err)
	return client, closed
}

func TestStuckReaderIsCutOff(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		_, closed := askForMuch(t)
		time.Sleep(pieceTimeout)
		synctest.Wait()
		select {
		case <-closed:
		default:
			t.Error("the reader still has its connection")
		}
	})
}

func TestSlowReaderGetsEverything(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		client, _ := askForMuch(t)
		answer, err := http.ReadResponse(bufio.NewReader(client), nil)
		require.NoError(t, err)
		for range largeAnswerBytes / pieceBytes {
			time.Sleep(pieceTimeout / 3)
			_, err := io.CopyN(io.Discard, answer.Body, pieceBytes)
			require.NoError(t, err)
		}
		_, err = io.ReadAll(answer.Body)
		require.NoError(t, err)
	})
}
