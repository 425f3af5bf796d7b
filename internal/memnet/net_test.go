package memnet

import (
	"context"
	"io"
	"net"
	"net/netip"
	"os"
	"syscall"
	"testing"
	"time"

	"github.com/stretchr/testify/require"

	"github.com/tierq/tierq/internal/faketime"
)

const ms = time.Millisecond

var a, b, c = netip.MustParseAddr("10.0.0.1"), netip.MustParseAddr("10.0.0.2"), netip.MustParseAddr("10.0.0.3")

// onNet runs a test on a network with a delay of 1 ms.
func onNet(t *testing.T, test func(*testing.T, *Net)) {
	faketime.Test(t, func(t *testing.T) {
		n := &Net{}
		defer n.Close()
		n.SetDelay(Link{}, ms)
		test(t, n)
	})
}

func dialerAt(ip netip.Addr) *net.Dialer {
	return &net.Dialer{LocalAddr: &net.TCPAddr{IP: ip.AsSlice()}, Timeout: 5 * time.Second}
}

func connect(t *testing.T, n *Net, from netip.Addr, address string) (client, server net.Conn) {
	l, err := n.Listen(address)
	require.NoError(t, err)
	defer l.Close()
	client, err = n.Dial(t.Context(), dialerAt(from), address)
	require.NoError(t, err)
	server, err = l.Accept()
	require.NoError(t, err)
	require.Equal(t, client.LocalAddr(), server.RemoteAddr())
	return client, server
}

func write(t *testing.T, to net.Conn, text string) {
	_, err := io.WriteString(to, text)
	require.NoError(t, err)
}

const never = time.Minute

// trip returns how long a byte takes, or never.
func trip(t *testing.T, from, to net.Conn) time.Duration {
	began := time.Now()
	write(t, from, "x")
	require.NoError(t, to.SetReadDeadline(began.Add(never)))
	if _, err := to.Read(make([]byte, 1)); err != nil {
		require.ErrorIs(t, err, os.ErrDeadlineExceeded)
	}
	require.NoError(t, to.SetReadDeadline(time.Time{}))
	return time.Since(began)
}

func TestEachLinkHasItsDelay(t *testing.T) {
	onNet(t, func(t *testing.T, n *Net) {
		n.SetDelay(Link{From: a, To: b}, 30*ms)
		began := time.Now()
		ab, ba := connect(t, n, a, "10.0.0.2:1")
		require.Equal(t, 31*ms, time.Since(began))
		cb, bc := connect(t, n, c, "10.0.0.2:1")
		require.Equal(t, []time.Duration{30 * ms, ms, ms},
			[]time.Duration{trip(t, ab, ba), trip(t, ba, ab), trip(t, cb, bc)})
		require.Equal(t, 3, n.Writes())

		write(t, ab, "slow, ")
		n.SetDelay(Link{}, 0)
		write(t, ab, "fast")
		require.NoError(t, ab.Close())
		got, err := io.ReadAll(ba)
		require.NoError(t, err)
		require.Equal(t, "slow, fast", string(got), "neither data nor the close overtakes")
	})
}

func TestCutHoldsOneDirectionOfOnePort(t *testing.T) {
	onNet(t, func(t *testing.T, n *Net) {
		ab, ba := connect(t, n, a, "10.0.0.2:1")
		otherPort, atOtherPort := connect(t, n, a, "10.0.0.2:2")
		otherHost, fromOtherHost := connect(t, n, c, "10.0.0.2:1")
		n.Cut(Link{From: a, To: b, Port: 1})
		n.Heal(Link{From: c})
		require.Equal(t, never, trip(t, ab, ba))
		require.Equal(t, ms, trip(t, ba, ab))
		require.Equal(t, ms, trip(t, otherPort, atOtherPort))
		require.Equal(t, ms, trip(t, otherHost, fromOtherHost))

		require.NoError(t, ab.Close())
		began := time.Now()
		time.AfterFunc(time.Hour, func() { n.Heal(Link{}) })
		got, err := io.ReadAll(ba)
		require.NoError(t, err)
		require.Equal(t, "x", string(got))
		require.Equal(t, time.Hour+ms, time.Since(began))
	})
}

func TestDialTellsRefusalFromSilence(t *testing.T) {
	onNet(t, func(t *testing.T, n *Net) {
		n.Cut(Link{From: b, To: a})
		_, err := n.Dial(t.Context(), dialerAt(a), "10.0.0.2:1")
		require.ErrorIs(t, err, context.DeadlineExceeded)
		time.AfterFunc(2*time.Second, func() { n.Heal(Link{}) })
		_, err = n.Dial(t.Context(), dialerAt(a), "10.0.0.2:1")
		require.ErrorIs(t, err, syscall.ECONNREFUSED)
		_, err = n.Dial(t.Context(), dialerAt(a), "queue.example:1")
		require.ErrorAs(t, err, new(*net.DNSError))
	})
}

func TestAnAddressHasOneListener(t *testing.T) {
	onNet(t, func(t *testing.T, n *Net) {
		l, err := n.Listen(":7")
		require.NoError(t, err)
		_, err = n.Listen("localhost:7")
		require.ErrorIs(t, err, syscall.EADDRINUSE)
		unaccepted, err := n.Dial(t.Context(), &net.Dialer{}, "localhost:7")
		require.NoError(t, err)
		require.NoError(t, l.Close())
		_, err = l.Accept()
		require.ErrorIs(t, err, net.ErrClosed)
		_, err = unaccepted.Read(make([]byte, 1))
		require.ErrorIs(t, err, io.EOF)
		for _, address := range []string{"127.0.0.1:7", "[::1]:7", "127.0.0.1:0", "127.0.0.1:0"} {
			_, err = n.Listen(address)
			require.NoError(t, err)
		}
	})
}

func TestCloseAndDeadlineEndAWaitingRead(t *testing.T) {
	onNet(t, func(t *testing.T, n *Net) {
		client, server := connect(t, n, a, "10.0.0.2:1")
		time.AfterFunc(ms, func() { _ = client.SetDeadline(time.Now()) })
		_, err := client.Read(make([]byte, 1))
		require.ErrorIs(t, err, os.ErrDeadlineExceeded)
		_, err = client.Write([]byte("x"))
		require.ErrorIs(t, err, os.ErrDeadlineExceeded)

		require.NoError(t, client.SetDeadline(time.Time{}))
		time.AfterFunc(ms, func() { _ = client.Close() })
		_, err = client.Read(make([]byte, 1))
		require.ErrorIs(t, err, net.ErrClosed)
		write(t, server, "the close has not arrived")
		time.Sleep(ms)
		_, err = server.Write([]byte("x"))
		require.ErrorIs(t, err, syscall.EPIPE)
	})
}
