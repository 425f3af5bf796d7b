package lean

import (
	"bufio"
	"bytes"
	"io"
	"net"
	"net/http"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/faketime"
)

var testPings = Pings{After: 2 * time.Second, Timeout: 3 * time.Second}

func pair(t *testing.T) (a, b *conn) {
	near, far := net.Pipe()
	a, b = newConn(near, nil), newConn(far, nil)
	t.Cleanup(func() { a.close(net.ErrClosed); b.close(net.ErrClosed) })
	return a, b
}

func TestSilentSideIsGivenUp(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		a, _ := pair(t)
		a.startPings(testPings, time.Second) // Its pings block too.
		<-time.After(time.Hour)              // Nobody reads, so nobody is missed.
		began := time.Now()
		_, err := a.frames.Read(make([]byte, 1))
		require.ErrorIs(t, err, errSilent)
		require.Equal(t, testPings.After+testPings.Timeout, time.Since(began))
	})
}

func TestPingsKeepAnIdleConnection(t *testing.T) {
	faketime.Test(t, func(t *testing.T) {
		a, b := pair(t)
		got := make(chan string)
		for _, c := range []*conn{a, b} {
			c.startPings(testPings, testPings.After)
			go func() { all, _ := io.ReadAll(&c.frames); got <- string(all) }()
		}
		<-time.After(time.Hour + time.Second)
		for _, c := range []*conn{a, b} {
			_, err := c.Write([]byte("here"))
			require.NoError(t, err)
		}
		go func() { _ = a.end() }()
		require.NoError(t, b.end())
		require.Equal(t, "here here", <-got+" "+<-got)
	})
}

func TestAskedPingsAreBounded(t *testing.T) {
	for ms, want := range map[string]time.Duration{
		"2000": 2 * time.Second, "1": minPingEvery, "": maxPingEvery, "-5": maxPingEvery,
		"99999999999999": maxPingEvery,
	} {
		require.Equal(t, want, askedPings(http.Header{pingHeader: {ms}}), ms)
	}
}

// goldenResponse has a head, two writes in one frame, a ping, more data and the end.
const goldenResponse = "\x01\x00\x00\x0d200\r\nA: b\r\n\r\n" + "\x02\x00\x00\x03abc" + "\x04\x00\x00\x00" +
	"\x02\x00\x00\x01d" + "\x03\x00\x00\x00"

func TestGoldenResponse(t *testing.T) {
	a, b := pair(t)
	go func() {
		w := &responseWriter{c: a, header: http.Header{"A": {"b"}}}
		_, _ = io.WriteString(w, "ab")
		_, _ = io.WriteString(w, "c")
		a.addLocked(kindPing, nil)
		_, _ = io.WriteString(w, "d")
		_ = a.end()
		a.close(net.ErrClosed)
	}()
	wire, err := io.ReadAll(b.socket)
	require.NoError(t, err)
	require.Equal(t, goldenResponse, string(wire))

	r := frameReader{from: bufio.NewReader(bytes.NewReader(wire))}
	status, header, err := r.readHead()
	require.NoError(t, err)
	body, err := io.ReadAll(&r)
	require.NoError(t, err)
	require.Equal(t, []any{200, "b", "abcd"}, []any{status, header.Get("A"), string(body)})
}

// No bytes make the reader panic or invent data, and only the end frame completes a body.
func FuzzFrames(f *testing.F) {
	for n := range len(goldenResponse) + 1 {
		f.Add([]byte(goldenResponse[:n]), true)
		f.Add([]byte(goldenResponse[n:]), false)
	}
	f.Add([]byte("\x01\xff\xff\xff"), true)
	f.Add([]byte("\x02\x00\x00\x00\x04\x00\x00\x01x"), false)
	f.Fuzz(func(t *testing.T, wire []byte, response bool) {
		r := frameReader{from: bufio.NewReader(bytes.NewReader(wire))}
		if response {
			status, _, err := r.readHead()
			if err != nil {
				require.NotErrorIs(t, err, io.EOF)
				return
			}
			require.GreaterOrEqual(t, status, 200)
		}
		body, err := io.ReadAll(&r)
		require.LessOrEqual(t, len(body), len(wire))
		require.True(t, err != nil || bytes.Contains(wire, []byte("\x03\x00\x00\x00")))
	})
}
