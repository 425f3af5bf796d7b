package address

import (
	"net"
	"testing"

	"github.com/stretchr/testify/assert"
	"github.com/stretchr/testify/require"
)

func TestKindsOfAddress(t *testing.T) {
	for addr, want := range map[string][2]bool{ // unspecified, loopback
		"0.0.0.0:1": {true, false}, ":1": {true, false}, "[::]:1": {true, false}, "[0:0::0]:1": {true, false},
		"[::ffff:0.0.0.0]:1": {true, false}, "[::%eth0]:1": {true, false},
		"127.0.0.9:1": {false, true}, "[::1]:1": {false, true}, "localhost:1": {false, true},
		"10.0.0.0:1": {}, "tierq:1": {}, "": {}, "0.0.0.0": {},
	} {
		assert.Equal(t, want, [2]bool{Unspecified(addr), Loopback(addr)}, addr)
	}
}

func TestHide(t *testing.T) {
	for text, want := range map[string]string{
		"host 2 at 0.0.0.0:7288 is the home":     "host 2 is the home",
		"is quarantined: go to host 2 at :7288":  "is quarantined: go to host 2",
		"not here: go to [::]:7288, or set":      "not here: go to another host, or set",
		"host 2 at 10.0.0.0:7288 is the home":    "host 2 at 10.0.0.0:7288 is the home",
		"the lease ended at 10:30, at [::1]:728": "the lease ended at 10:30, at [::1]:728",
	} {
		assert.Equal(t, want, Hide(text))
	}
}

func TestLocalhostHasEveryLoopbackOfTheMachine(t *testing.T) {
	hosts := []string{"127.0.0.1"}
	if six, err := net.Listen("tcp", "[::1]:0"); err == nil {
		hosts = append(hosts, "::1")
		require.NoError(t, six.Close())
	}
	l, err := Listen("localhost:0")
	require.NoError(t, err)
	_, port, _ := net.SplitHostPort(l.Addr().String())
	_, err = Listen("localhost:" + port)
	require.ErrorContains(t, err, "address already in use", "::1 alone would split the clients between two programs")
	for _, host := range hosts {
		client, err := net.Dial("tcp", net.JoinHostPort(host, port))
		require.NoError(t, err)
		server, err := l.Accept()
		require.NoError(t, err)
		assert.Equal(t, client.LocalAddr().String(), server.RemoteAddr().String())
		require.NoError(t, client.Close())
		require.NoError(t, server.Close())
	}
	require.NoError(t, l.Close())
	_, err = l.Accept()
	require.ErrorIs(t, err, net.ErrClosed)
}
